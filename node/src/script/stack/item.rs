//! A value of Lua, as the host sees it.
//!
//! For: its kinds, and their names.
//! Not here: reading and making one (`stack`).

use super::{Place, Table};

/// A value that is read, or is to be made.
#[derive(Clone, Copy)]
pub enum Item<'s> {
    /// `nil`.
    Nil,
    /// `cjson.null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// Lua 5.1 has one kind of them.
    Number(f64),
    /// Any bytes.
    String(&'s [u8]),
    /// It is read without regard to its metatable.
    Table(Table<'s>),
    /// Of Lua or of the host.
    Function(Place<'s>),
    /// Of the type with this name.
    Other(Place<'s>, &'static str),
}

impl Item<'_> {
    /// The name of its type, as errors tell it.
    #[must_use]
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Null => "userdata",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function(_) => "function",
            Self::Other(_, name) => name,
        }
    }
}
