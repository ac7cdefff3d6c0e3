//! One Lua interpreter for each thread, and one script or function at a time in it.
//!
//! For: compiling scripts and libraries once, running them with limits, and the text of what stopped one.
//! Not here: what scripts see (`prelude`, `natives`, `host`), how long they may run (`watch`), which functions there are
//! (`functions`).
//!
//! **A script that is stopped keeps what it has written**, as one that ends with an error does: all of it is one set of
//! effects, which is replicated as a whole.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use korum_protocol::resp::Args;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, LuaString, StdLib, Table, Value};

use super::cache::Scripts;
use super::ceiling::{self, MEMORY_MAX, VALUE_BYTES, make};
use super::digest::{Digest, hex};
use super::functions::Kept;
use super::header::Header;
use super::host::{Commands, Terms};
use super::invoke::Host;
use super::library::{self, Function as FunctionOf, Library};
use super::natives::natives;
use super::reputation::Name;
use super::runs::Kind;
use super::stack::{self, Item, Stack};
use super::watch::{Running, Watch};
use super::{convert, invoke, raise};
use crate::command::Call;
use crate::executor::worker;

/// An interpreter that holds more than this after a script is given up: the next one begins small.
const MEMORY_KEPT: usize = 32 << 20;
/// The same on a thread for lengthy commands, of which each worker has several.
const MEMORY_KEPT_ASIDE: usize = 4 << 20;
/// Scripts that a thread keeps compiled.
const COMPILED_MAX: usize = 1024;
/// Bytes of their sources, but for the last one: the scripts of some frameworks.
const COMPILED_BYTES_MAX: usize = 2 << 20;
/// Libraries that it does.
const LIBRARIES_MAX: usize = 256;
/// How long the code of a library may run that registers its functions.
const LOAD_LIMIT: Duration = Duration::from_millis(500);
/// How scripts are called in errors.
pub(super) const CHUNK_NAME: &str = "@user_script";
/// How functions are.
pub(super) const FUNCTION_CHUNK_NAME: &str = "@user_function";
const PRELUDE: &str = include_str!("prelude.lua");

/// A script and its arguments.
pub struct Script<'s> {
    /// Of the source.
    pub digest: Digest,
    /// The whole source.
    pub source: &'s [u8],
    /// `KEYS`.
    pub keys: Args<'s>,
    /// `ARGV`.
    pub arguments: Args<'s>,
    /// The slot of the keys; `None` without keys.
    pub slot: Option<u16>,
    /// It may not write.
    pub reads_only: bool,
}

/// A call of a function.
pub struct FunctionCall<'s> {
    /// Its library.
    pub kept: &'s Kept,
    /// The function.
    pub function: &'s FunctionOf,
    /// The command that calls it.
    pub command: &'s [u8],
    /// Its arguments.
    pub words: Args<'s>,
    /// Its first argument.
    pub keys: Args<'s>,
    /// Its second argument.
    pub arguments: Args<'s>,
    /// The slot of the keys; `None` without keys.
    pub slot: Option<u16>,
}

thread_local! {
    static VM: RefCell<Option<Vm>> = const { RefCell::new(None) };
}

struct Vm {
    lua: Lua,
    /// Runs a function: whether it came to its end, and what it gave.
    run: Value,
    compiled: HashMap<Digest, Value, RandomState>,
    compiled_bytes: usize,
    /// The least that it has held after a script since its garbage was last collected, bytes.
    live_bytes: usize,
    functions: Room,
    watch: Rc<Watch>,
}

/// Where functions run.
struct Room {
    /// Their globals.
    globals: Table,
    /// Runs the code of a library: whether it came to its end, and what it has registered.
    load: Function,
    /// Calls a function: whether it came to its end, and what it gave.
    call: Value,
    /// The functions of libraries by name, in a table each, by the digests of their code and when they were loaded.
    compiled: HashMap<(Digest, u64), Table, RandomState>,
}

/// What a library has registered.
struct Registered {
    functions: Vec<FunctionOf>,
    /// By name. One value of Lua that is held from outside, whatever the number: there can be some thousand of those.
    callbacks: Table,
}

/// Why a script has no value.
enum Stop {
    /// It has raised this, and nobody has caught it.
    Problem(Value),
    /// The interpreter has failed around it.
    Failure(mlua::Error),
}

/// Runs a script; its value, or what stopped it, is the call's reply.
pub fn run(call: &mut Call<'_>, script: &Script<'_>) {
    let header = match Header::read(script.source) {
        Ok(header) => header,
        Err(text) => return call.reply.error(&text),
    };
    let outcome = with_vm(|vm| {
        let function = vm.compile(script.digest, header.body)?;
        call.scripts.keep(script.digest, script.source);
        let scripts = call.scripts;
        let began = vm.watch.begin(&vm.lua, scripts, Running::Script, scripts.time_limit());
        let _running = scripts.runs.begin(Kind::Script, worker(), began, None);
        let reads_only = header.reads_only || script.reads_only;
        let terms = Terms { slot: script.slot, reads_only, allows_full: header.allows_full };
        let replied = vm.run(call, terms, [&vm.run, &function], [&script.keys, &script.arguments])?;
        let replied = replied.map_err(|stop| stop.text(&hex(&script.digest), CHUNK_NAME));
        scripts.reputation.note(Name::of_script(&script.digest), vm.watch.work(), call.effects.are_lengthy);
        vm.tidy(scripts);
        replied
    });
    if let Err(text) = outcome {
        call.reply.error(&text);
    }
}

/// Calls a function; its value, or what stopped it, is the call's reply.
pub fn call(call: &mut Call<'_>, which: &FunctionCall<'_>) {
    let outcome = with_vm(|vm| {
        let function = vm.function_of(which.kept, &which.function.name, call.scripts)?;
        let scripts = call.scripts;
        let began = vm.watch.begin(&vm.lua, scripts, Running::Function, scripts.time_limit());
        let _running = scripts.runs.begin(
            Kind::Function,
            worker(),
            began,
            Some((&which.function.name, which.command, which.words)),
        );
        let (reads_only, allows_full) = (which.function.reads_only(), which.function.allows_full());
        let terms = Terms { slot: which.slot, reads_only, allows_full };
        let replied =
            vm.run(call, terms, [&vm.functions.call, &function], [&which.keys, &which.arguments])?;
        let replied = replied
            .map_err(|stop| stop.text(&String::from_utf8_lossy(&which.function.name), FUNCTION_CHUNK_NAME));
        scripts.reputation.note(
            Name::of_function(&which.function.name),
            vm.watch.work(),
            call.effects.are_lengthy,
        );
        vm.tidy(scripts);
        replied
    });
    if let Err(text) = outcome {
        call.reply.error(&text);
    }
}

/// Reads the code of a library and runs it, so that it registers its functions.
///
/// # Errors
/// With the text of the error reply.
pub fn register(code: &[u8], scripts: &Arc<Scripts>) -> Result<Library, String> {
    let (name, body) = library::read_header(code)?;
    if code.len() > library::CODE_BYTES_MAX {
        return Err(library::TOO_LONG.into());
    }
    let functions = with_vm(|vm| vm.load(body, scripts).map(|registered| registered.functions))?;
    if functions.is_empty() {
        return Err("ERR No functions registered".into());
    }
    Ok(Library { name, code: Bytes::copy_from_slice(code), functions, loaded: 0 })
}

/// Whether a script can be compiled.
///
/// # Errors
/// With the text of the error reply.
pub fn check(digest: Digest, source: &[u8]) -> Result<(), String> {
    let header = Header::read(source)?;
    with_vm(|vm| vm.compile(digest, header.body).map(drop))
}

/// Uses the interpreter of this thread, and gives it up if it was stopped, or has grown.
fn with_vm<R>(work: impl FnOnce(&mut Vm) -> Result<R, String>) -> Result<R, String> {
    VM.with_borrow_mut(|place| {
        let vm = ready(place)?;
        let outcome = work(vm);
        let stopped = vm.watch.take_stopped();
        if stopped.is_some() || vm.lua.used_memory() > kept_bytes_max() {
            *place = None;
        }
        match stopped {
            Some(text) => Err(text),
            None => outcome,
        }
    })
}

fn kept_bytes_max() -> usize {
    if worker().is_some() { MEMORY_KEPT } else { MEMORY_KEPT_ASIDE }
}

fn ready(place: &mut Option<Vm>) -> Result<&mut Vm, String> {
    match place {
        Some(vm) => Ok(vm),
        None => match Vm::new() {
            Ok(vm) => Ok(place.insert(vm)),
            Err(error) => Err(format!("ERR the interpreter does not start: {error}")),
        },
    }
}

impl Vm {
    fn new() -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::OS;
        let lua = Lua::new_with(libraries, LuaOptions::new().catch_rust_panics(false))?;
        let watch = Rc::new(Watch::default());
        let (run, room) = lua
            .load(PRELUDE)
            .set_name("@prelude")
            .set_mode(ChunkMode::Text)
            .call::<(Value, Table)>(natives(&lua, &watch)?)?;
        ceiling::set(&lua, MEMORY_MAX)?;
        let functions = Room {
            globals: room.raw_get("room")?,
            load: room.raw_get("load")?,
            call: room.raw_get("call")?,
            compiled: HashMap::default(),
        };
        Ok(Self {
            lua,
            run,
            compiled: HashMap::default(),
            compiled_bytes: 0,
            live_bytes: 0,
            functions,
            watch,
        })
    }

    /// Collects garbage if there is much for a node with a memory limit: Lua would leave it until the next script has made
    /// as much again. Also more than is live has to have come, so that this takes no longer than making it did.
    fn tidy(&mut self, scripts: &Scripts) {
        let used = self.lua.used_memory();
        self.live_bytes = self.live_bytes.min(used);
        let is_much = used - self.live_bytes > scripts.garbage_bytes_max().max(self.live_bytes);
        if is_much && used <= kept_bytes_max() && self.lua.gc_collect().is_ok() {
            self.live_bytes = self.lua.used_memory();
        }
    }

    fn compile(&mut self, digest: Digest, body: &[u8]) -> Result<Value, String> {
        if let Some(function) = self.compiled.get(&digest) {
            return Ok(function.clone());
        }
        let chunk = self.lua.load(body).set_name(CHUNK_NAME).set_mode(ChunkMode::Text);
        let function = chunk.into_function().map(Value::Function).map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => {
                format!("ERR Error compiling script (new function): {message}")
            }
            other => format!("ERR Error compiling script (new function): {other}"),
        })?;
        if self.compiled.len() >= COMPILED_MAX || self.compiled_bytes >= COMPILED_BYTES_MAX {
            self.compiled.clear();
            self.compiled_bytes = 0;
        }
        self.compiled_bytes += body.len();
        self.compiled.insert(digest, function.clone());
        Ok(function)
    }

    /// Runs the code of a library: what it has registered.
    fn load(&self, body: &[u8], scripts: &Arc<Scripts>) -> Result<Registered, String> {
        let chunk = self.lua.load(body).set_name(FUNCTION_CHUNK_NAME).set_mode(ChunkMode::Text);
        let chunk = chunk.set_environment(self.functions.globals.clone());
        let chunk = chunk.into_function().map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => format!("ERR Error compiling function: {message}"),
            other => format!("ERR Error compiling function: {other}"),
        })?;
        self.watch.begin(&self.lua, scripts, Running::Load, LOAD_LIMIT);
        let outcome = self.watch.over(|| self.functions.load.call::<(bool, Value)>(chunk));
        let text = match outcome {
            Ok((true, Value::Table(list))) => {
                return self.registered(&list).map_err(|error| format!("ERR {}", raise::read(&error).0));
            }
            Ok((_, problem)) => problem_text(&problem).0,
            Err(error) => format!("ERR {}", raise::read(&error).0),
        };
        Err(format!("ERR Error registering functions: {text}"))
    }

    /// A function, whose library is run first if it was not yet in this interpreter. Those that were replaced or deleted go then.
    fn function_of(&mut self, kept: &Kept, name: &[u8], scripts: &Scripts) -> Result<Value, String> {
        let version = |kept: &Kept| (kept.digest, kept.library.loaded);
        let which = version(kept);
        if !self.functions.compiled.contains_key(&which) {
            let (_, body) = library::read_header(&kept.library.code)?;
            let known = scripts.functions.latest();
            self.functions.compiled.retain(|old, _| known.libraries.iter().any(|kept| version(kept) == *old));
            let functions = self.load(body, &Arc::default())?;
            if self.functions.compiled.len() >= LIBRARIES_MAX {
                self.functions.compiled.clear();
            }
            self.functions.compiled.insert(which, functions.callbacks);
        }
        let callbacks = self.functions.compiled.get(&which);
        let name = ceiling::string(&self.lua, name).map_err(|error| format!("ERR {error}"))?;
        let found = callbacks.and_then(|callbacks| callbacks.raw_get::<Function>(name).ok());
        found.map(Value::Function).ok_or_else(|| "ERR Function not found".to_owned())
    }

    /// Takes over what a library has registered.
    fn registered(&self, list: &Table) -> mlua::Result<Registered> {
        let (mut functions, callbacks) = (Vec::new(), self.lua.create_table()?);
        for entry in list.sequence_values::<Table>() {
            let entry = entry?;
            let text = |name: &str| entry.raw_get::<Option<LuaString>>(name);
            let bytes = |text: LuaString| Bytes::copy_from_slice(&text.as_bytes());
            callbacks.raw_set(entry.raw_get::<Value>("name")?, entry.raw_get::<Value>("callback")?)?;
            functions.push(FunctionOf {
                name: text("name")?.map(bytes).unwrap_or_default(),
                description: text("description")?.map(bytes),
                flags: entry.raw_get("flags")?,
            });
        }
        Ok(Registered { functions, callbacks })
    }

    /// Runs a script or function, by the prelude's function for it, with its keys and arguments; its value is the reply.
    ///
    /// # Errors
    /// With the text of the error reply when it may not begin.
    fn run(
        &self,
        call: &mut Call<'_>,
        terms: Terms,
        functions: [&Value; 2],
        words: [&Args<'_>; 2],
    ) -> Result<Result<(), Stop>, String> {
        stack::open(&self.lua, |stack| {
            let mut commands = Commands::new(call, &self.lua, &self.watch, terms)?;
            let ended = self.execute(stack, &mut commands, functions, words);
            let outcome = match ceiling::set(&self.lua, MEMORY_MAX).and(ended) {
                Ok(true) if !self.watch.is_stopped() => Ok(()),
                Ok(_) => Err(stack.pop_held().map_or_else(Stop::Failure, Stop::Problem)),
                Err(error) => Err(Stop::Failure(error)),
            };
            if outcome.as_ref().is_err_and(Stop::is_for_memory) {
                commands.ran_out(&self.lua);
            }
            Ok(outcome.and_then(|()| self.reply(stack, call).map_err(Stop::Failure)))
        })
    }

    /// Whether it came to its end; its value, or what stopped it, is pushed.
    fn execute(
        &self,
        stack: &Stack<'_>,
        commands: &mut Commands<'_, '_>,
        functions: [&Value; 2],
        words: [&Args<'_>; 2],
    ) -> mlua::Result<bool> {
        commands.set_bound(&self.lua)?;
        functions.into_iter().try_for_each(|function| stack.push_held(function))?;
        let size = words.iter().map(|words| words.bytes() + VALUE_BYTES * words.len()).sum();
        make(&self.lua, size, || words.into_iter().try_for_each(|words| push_list(stack, words)))?;
        invoke::with_host(commands, || self.watch.over(|| stack.call(3)))
    }

    /// Writes the last value as the reply. If the script is stopped meanwhile, its caller tells why.
    fn reply(&self, stack: &Stack<'_>, call: &mut Call<'_>) -> mlua::Result<()> {
        let mut goes_on = || self.watch.look(&self.lua).is_ok();
        let (is_resp3, longest) = (self.watch.is_resp3(), call.allowance.longest());
        let write = || {
            stack.pop(|value| convert::reply(value, is_resp3, longest, &mut goes_on, &mut call.reply));
            Ok(())
        };
        // It makes nothing but the names of the fields that it looks for, and may do so in a full interpreter too.
        if self.lua.used_memory() < MEMORY_MAX / 2 {
            return make(&self.lua, 0, write);
        }
        let written = ceiling::set(&self.lua, 2 * MEMORY_MAX).and_then(|()| make(&self.lua, 0, write));
        ceiling::set(&self.lua, MEMORY_MAX).and(written)
    }
}

impl Stop {
    fn is_for_memory(&self) -> bool {
        match self {
            Self::Problem(problem) => problem.as_string().is_some_and(|text| *text == raise::NO_MEMORY),
            Self::Failure(error) => raise::read(error).1 == raise::Kind::Memory,
        }
    }

    /// The text of the error reply, with the name of the script and the place in it.
    fn text(&self, name: &str, chunk: &str) -> String {
        match self {
            Self::Problem(problem) => match problem_text(problem) {
                (text, Some(line)) => format!("{text} script: {name}, on {chunk}:{line}."),
                (text, None) => format!("{text} script: {name}"),
            },
            Self::Failure(error) => format!("ERR {}", raise::read(error).0),
        }
    }
}

fn push_list(stack: &Stack<'_>, words: &Args<'_>) -> mlua::Result<()> {
    stack.push_table(words.len(), 0)?;
    (1..).zip(words.iter()).try_for_each(|(number, word)| {
        stack.push(Item::String(word))?;
        stack.set_item(number)
    })
}

/// The text for what stopped a script, and the line in it.
fn problem_text(problem: &Value) -> (String, Option<usize>) {
    match problem {
        Value::Table(table) => {
            let text = table.raw_get::<Option<LuaString>>("err").ok().flatten();
            let text = text.map_or_else(|| "ERR unknown error".to_owned(), |text| text.to_string_lossy());
            (text, table.raw_get::<Option<usize>>("line").ok().flatten())
        }
        Value::String(text) => (format!("ERR {}", text.to_string_lossy()), None),
        other => (format!("ERR {}", other.type_name()), None),
    }
}

#[cfg(test)]
#[path = "vm_tests.rs"]
mod tests;
