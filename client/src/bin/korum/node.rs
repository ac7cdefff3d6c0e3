//! A connection to one node: one request, one answer.
//!
//! For: asking a certain node; `korum_client::Client` chooses nodes itself.
//! Not here: which nodes there are (`cluster`).

use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::resp::decode::{Reply, ReplyDecoder, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::args::Access;
use crate::failure::{Failure, judged};
use crate::socket::{self, Socket};

/// Longest time to open a connection: a node that is there answers in milliseconds.
const CONNECT: Duration = Duration::from_secs(2);

/// So much of a request has to be taken within the time that an answer may take.
const WRITTEN_BYTES: usize = 1 << 20;

/// An open connection.
pub struct Node {
    /// Where it leads, as `host:port`.
    pub address: String,
    stream: Socket,
    input: BytesMut,
    decoder: ReplyDecoder,
    patience: Duration,
}

impl Node {
    /// Connects, shakes hands with RESP3, and logs in if there is a password.
    ///
    /// # Errors
    /// `Unavailable` when nobody answers, `Refused` when the password is wrong.
    pub async fn connect(address: &str, access: &Access) -> Result<Self, Failure> {
        let stream = socket::open(address, access.tls()?.as_ref(), CONNECT.min(access.patience())).await?;
        let mut node = Self {
            address: address.to_owned(),
            stream,
            input: BytesMut::with_capacity(1 << 12),
            decoder: ReplyDecoder::new(),
            patience: access.patience(),
        };
        let mut hello = vec!["HELLO", "3"];
        if let Some(password) = &access.password {
            hello.extend(["AUTH", &access.user, password]);
        }
        hello.extend(["SETNAME", "korum-cli"]);
        node.call(&hello).await?;
        Ok(node)
    }

    /// Sends a command and waits for its answer.
    ///
    /// # Errors
    /// As `judged` for error replies; `Unknown` when the answer does not come. The connection is of no use then.
    pub async fn call<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Failure> {
        self.send(words).await?;
        judged(self.answer().await?)
    }

    /// Sends commands together, and waits for all answers, error replies among them. They should fit into what sockets
    /// hold: nothing is read while the commands are being sent.
    ///
    /// # Errors
    /// `Unknown` when an answer does not come. The connection is of no use then.
    pub async fn call_all<A: AsRef<[u8]>>(&mut self, commands: &[Vec<A>]) -> Result<Vec<Reply>, Failure> {
        let mut request = BytesMut::new();
        commands.iter().for_each(|words| encode_request(words, &mut request));
        self.write(&request).await?;
        let mut answers = Vec::with_capacity(commands.len());
        while answers.len() < commands.len() {
            answers.push(self.answer().await?);
        }
        Ok(answers)
    }

    /// The next answer, passing over messages.
    async fn answer(&mut self) -> Result<Reply, Failure> {
        loop {
            match timeout(self.patience, self.receive()).await {
                Ok(Ok(Reply::Push(_))) => {}
                Ok(reply) => return reply,
                Err(_elapsed) => return Err(self.lost(&format!("no answer within {:?}", self.patience))),
            }
        }
    }

    /// The answer as text.
    ///
    /// # Errors
    /// As `call`, and `Refused` when it is no text.
    pub async fn text<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<String, Failure> {
        let reply = self.call(words).await?;
        let text = reply.as_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        text.ok_or_else(|| Failure::Refused(format!("{} answered something that is no text", self.address)))
    }

    /// The answer as JSON.
    ///
    /// # Errors
    /// As `text`; `Refused` when it is no JSON.
    pub async fn json<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<serde_json::Value, Failure> {
        let text = self.text(words).await?;
        serde_json::from_str(&text).map_err(|error| {
            Failure::Refused(format!("{} answered no JSON ({error}); is it an older version?", self.address))
        })
    }

    /// Sends a command without waiting.
    ///
    /// # Errors
    /// `Unknown` when the connection is broken.
    pub async fn send<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<(), Failure> {
        let mut request = BytesMut::new();
        encode_request(words, &mut request);
        self.write(&request).await
    }

    /// Writes all of it; TLS would keep the end of it without the flush.
    async fn write(&mut self, request: &[u8]) -> Result<(), Failure> {
        let sending = async {
            for piece in request.chunks(WRITTEN_BYTES) {
                timeout(self.patience, self.stream.write_all(piece)).await??;
            }
            timeout(self.patience, self.stream.flush()).await?
        };
        let sent: std::io::Result<()> = sending.await;
        sent.map_err(|error| self.lost(&error.to_string()))
    }

    /// The next thing that the node says, without a deadline. Safe to cancel.
    ///
    /// # Errors
    /// `Unknown` when the connection is broken.
    pub async fn receive(&mut self) -> Result<Reply, Failure> {
        loop {
            match self.decoder.decode(&mut self.input) {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => {}
                Err(error) => return Err(self.lost(&error.to_string())),
            }
            match self.stream.read_buf(&mut self.input).await {
                Ok(0) => return Err(self.lost("it closed the connection")),
                Ok(_) => {}
                Err(error) => return Err(self.lost(&error.to_string())),
            }
        }
    }

    fn lost(&self, why: &str) -> Failure {
        Failure::Unknown(format!(
            "{}: {}; whether the command was executed is not known",
            self.address,
            socket::explain(why)
        ))
    }
}
