//! What can be asked for on the command line.
//!
//! For: words → [`Options`]. Not here: sockets.

use std::ops::RangeInclusive;
use std::time::Duration;

const HELP: &str =
    "usage: korum-load --nodes PORT[,PORT...] [options] | korum-load floor PORT [PORT_BEHIND...]
  --nodes P,P       ports on 127.0.0.1 that are asked, connections shared out in turn
  --slots-of P,P    cluster port of each of them: where its slots are asked for with CLUSTER SLOTS
  --keys-of W       with --slots-of: `own` keys of the node that is asked, or `others`
  --tls FILE        --nodes speak TLS, with certificates of this authority
  --test W          set (default), get, del, or mixed: one SET among four
  --keys N          how many keys there are (100000), 16 bytes each
  --from N          number of the first one (0)
  --step N          every Nth only (1)
  --tag             all keys in one hash tag
  --in-turn         each key once, in order, and then end; else keys by chance
  --size N | N..M   bytes of a value (64)
  --px MS           values with a deadline
  --requests N      ends after so many (100000)
  --seconds S       ends after so long
  --until-closed    ends when its input is closed
  --connections N   (50)
  --pipeline N      requests that a connection has under way (1)
  --rate N          paced: so many requests each second, whether answers come or not
  --over MS         counts requests that took longer (20)
  --window MS       also says how it went in each part of so many ms
  --seed N";

/// What is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Test {
    Set,
    Get,
    Delete,
    Mixed,
}

/// Whose keys a node is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeysOf {
    Any,
    Own,
    Others,
}

/// When a run ends.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum End {
    Requests(u64),
    After(Duration),
    EachKeyOnce,
    InputClosed,
}

/// One run.
#[derive(Clone, PartialEq, Debug)]
pub struct Options {
    pub nodes: Vec<u16>,
    pub slots_of: Vec<u16>,
    pub keys_of: KeysOf,
    /// File of the one that is trusted; no TLS without.
    pub authority: Option<String>,
    pub test: Test,
    pub keys: u64,
    pub from: u64,
    pub step: u64,
    pub is_tagged: bool,
    pub size: RangeInclusive<usize>,
    pub px: Option<u64>,
    pub end: End,
    pub connections: usize,
    pub pipeline: usize,
    /// Requests per second; closed loop without.
    pub rate: Option<u64>,
    pub over: Duration,
    pub window: Option<Duration>,
    pub seed: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            slots_of: Vec::new(),
            keys_of: KeysOf::Any,
            authority: None,
            test: Test::Set,
            keys: 100_000,
            from: 0,
            step: 1,
            is_tagged: false,
            size: 64..=64,
            px: None,
            end: End::Requests(100_000),
            connections: 50,
            pipeline: 1,
            rate: None,
            over: Duration::from_millis(20),
            window: None,
            seed: 1,
        }
    }
}

impl Options {
    /// Reads the words of the command line; the error is for people.
    pub fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut options = Self::default();
        while let Some(name) = words.next() {
            match name.as_str() {
                "--tag" => options.is_tagged = true,
                "--in-turn" => options.end = End::EachKeyOnce,
                "--until-closed" => options.end = End::InputClosed,
                "--help" | "-h" => return Err(HELP.to_owned()),
                _ => {
                    let value =
                        words.next().ok_or_else(|| format!("{name} wants a value, or is unknown\n{HELP}"))?;
                    options
                        .set(&name, &value)
                        .ok_or_else(|| format!("{name} {value}: not understood\n{HELP}"))?;
                }
            }
        }
        options.check().map_or(Ok(options), |why| Err(why.to_owned()))
    }

    fn set(&mut self, name: &str, value: &str) -> Option<()> {
        let number = || value.parse::<u64>().ok().filter(|&number| number > 0);
        let millis = || number().map(Duration::from_millis);
        match name {
            "--nodes" => self.nodes = ports(value)?,
            "--slots-of" => self.slots_of = ports(value)?,
            "--keys-of" => {
                self.keys_of = match value {
                    "own" => KeysOf::Own,
                    "others" => KeysOf::Others,
                    _ => return None,
                }
            }
            "--tls" => self.authority = Some(value.to_owned()),
            "--test" => {
                self.test = match value {
                    "set" => Test::Set,
                    "get" => Test::Get,
                    "del" => Test::Delete,
                    "mixed" => Test::Mixed,
                    _ => return None,
                }
            }
            "--keys" => self.keys = number()?,
            "--from" => self.from = value.parse().ok()?,
            "--step" => self.step = number()?,
            "--size" => self.size = sizes(value)?,
            "--px" => self.px = Some(number()?),
            "--requests" => self.end = End::Requests(number()?),
            "--seconds" => self.end = End::After(Duration::try_from_secs_f64(value.parse().ok()?).ok()?),
            "--connections" => self.connections = number()? as usize,
            "--pipeline" => self.pipeline = number()? as usize,
            "--rate" => self.rate = Some(number()?),
            "--over" => self.over = millis()?,
            "--window" => self.window = Some(millis()?),
            "--seed" => self.seed = value.parse().ok()?,
            _ => return None,
        }
        Some(())
    }

    /// What does not go together.
    fn check(&self) -> Option<&'static str> {
        if self.nodes.is_empty() {
            return Some(HELP);
        }
        if self.keys_of != KeysOf::Any && self.slots_of.len() != self.nodes.len() {
            return Some("--keys-of needs --slots-of with a port for each of --nodes");
        }
        if self.from + self.keys > 1_000_000_000_000 {
            return Some("--from and --keys: numbers of keys have twelve digits");
        }
        None
    }
}

/// The port of a floor server, and those of the floors behind it.
pub fn floor(words: impl Iterator<Item = String>) -> Result<(u16, Vec<u16>), String> {
    let ports: Vec<u16> = words.map(|word| word.parse()).collect::<Result<_, _>>().map_err(|_| HELP)?;
    let (port, behind) = ports.split_first().ok_or(HELP)?;
    Ok((*port, behind.to_vec()))
}

fn ports(text: &str) -> Option<Vec<u16>> {
    text.split(',').map(|port| port.parse().ok()).collect()
}

/// `64` or `20..400`.
fn sizes(text: &str) -> Option<RangeInclusive<usize>> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    let (least, most) = (least.parse().ok()?, most.parse().ok()?);
    (least <= most && most <= 64 << 20).then_some(least..=most)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Options, String> {
        Options::parse(text.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn words_become_options() {
        let options =
            parse("--nodes 1,2 --slots-of 3,4 --keys-of own --test get --size 20..40 --seconds 1.5 --rate 5")
                .unwrap();
        assert_eq!((options.nodes, options.slots_of), (vec![1, 2], vec![3, 4]));
        assert_eq!((options.keys_of, options.test, options.size), (KeysOf::Own, Test::Get, 20..=40));
        assert_eq!((options.end, options.rate), (End::After(Duration::from_millis(1500)), Some(5)));
        assert_eq!(parse("--nodes 1 --in-turn").unwrap().end, End::EachKeyOnce);
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (text, said) in [
            ("", "usage"),
            ("--nodes x", "not understood"),
            ("--nodes 1 --pipeline 0", "not understood"),
            ("--nodes 1 --size 9..3", "not understood"),
            ("--nodes 1 --wat 3", "not understood"),
            ("--nodes 1 --rate", "wants a value"),
            ("--nodes 1 --keys-of own", "--slots-of"),
        ] {
            assert!(parse(text).unwrap_err().contains(said), "{text}");
        }
    }
}
