//! Errors, with the SQLSTATE codes of PostgreSQL.

use std::{fmt::Display, ops::Deref};

/// The result of a part of a statement.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Returns an error with a [`Code`] and a formatted message.
#[macro_export]
macro_rules! error {
    ($code:ident, $($message:tt)+) => {
        $crate::error::Error::new($crate::error::Code::$code, format!($($message)+))
    };
}

/// Returns from the function with an `error!`.
#[macro_export]
macro_rules! fail {
    ($($error:tt)+) => { return Err($crate::error!($($error)+)) };
}

macro_rules! codes {
    ($($name:ident $text:literal,)*) => {
        /// The class of an error. Only `SerializationFailure`, `DeadlockDetected`,
        /// `LockNotAvailable` and `InsufficientResources` are retryable. After `CompletionUnknown`,
        /// the transaction may have committed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Code { $(#[doc = $text] $name,)* }

        impl Code {
            /// Returns the five characters of its SQLSTATE.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

codes! {
    Success "00000",
    ConnectionFailure "08006",
    ProtocolViolation "08P01",
    NotSupported "0A000",
    CardinalityViolation "21000",
    DataException "22000",
    StringTruncation "22001",
    OutOfRange "22003",
    NullNotAllowed "22004",
    InvalidDatetime "22007",
    DatetimeOverflow "22008",
    InvalidZoneOffset "22009",
    InvalidUseOfEscape "2200C",
    SequenceLimit "2200H",
    SubstringError "22011",
    DivisionByZero "22012",
    InvalidFrameOffset "22013",
    InvalidNtile "22014",
    IntervalOverflow "22015",
    InvalidNthValue "22016",
    InvalidRegex "2201B",
    InvalidLogarithm "2201E",
    InvalidPower "2201F",
    InvalidBucket "2201G",
    InvalidLimit "2201W",
    InvalidOffset "2201X",
    InvalidEncoding "22021",
    InvalidParameter "22023",
    InvalidEscape "22025",
    LengthMismatch "22026",
    ArraySubscript "2202E",
    InvalidText "22P02",
    InvalidBinary "22P03",
    BadCopyFormat "22P04",
    UntranslatableCharacter "22P05",
    NotNullViolation "23502",
    ForeignKeyViolation "23503",
    UniqueViolation "23505",
    CheckViolation "23514",
    ActiveTransaction "25001",
    ReadOnlyTransaction "25006",
    NoTransaction "25P01",
    FailedTransaction "25P02",
    IdleTimeout "25P03",
    TransactionTimeout "25P04",
    UndefinedStatement "26000",
    InvalidAuthorization "28000",
    InvalidPassword "28P01",
    DependentObjects "2BP01",
    UndefinedPortal "34000",
    ExternalRoutine "39000",
    UndefinedSavepoint "3B001",
    UndefinedDatabase "3D000",
    UndefinedSchema "3F000",
    SerializationFailure "40001",
    CompletionUnknown "40003",
    DeadlockDetected "40P01",
    InsufficientPrivilege "42501",
    Syntax "42601",
    InvalidName "42602",
    InvalidColumnDefinition "42611",
    DuplicateColumn "42701",
    AmbiguousColumn "42702",
    UndefinedColumn "42703",
    UndefinedObject "42704",
    DuplicateObject "42710",
    DuplicateAlias "42712",
    AmbiguousFunction "42725",
    Grouping "42803",
    DatatypeMismatch "42804",
    WrongObjectType "42809",
    InvalidForeignKey "42830",
    CannotCoerce "42846",
    UndefinedFunction "42883",
    GeneratedAlways "428C9",
    ReservedName "42939",
    UndefinedTable "42P01",
    UndefinedParameter "42P02",
    DuplicatePortal "42P03",
    DuplicateDatabase "42P04",
    DuplicateStatement "42P05",
    DuplicateSchema "42P06",
    DuplicateTable "42P07",
    AmbiguousParameter "42P08",
    InvalidColumnReference "42P10",
    InvalidCursorDefinition "42P11",
    InvalidSchemaDefinition "42P15",
    InvalidTableDefinition "42P16",
    InvalidObjectDefinition "42P17",
    IndeterminateType "42P18",
    InvalidRecursion "42P19",
    CollationMismatch "42P21",
    IndeterminateCollation "42P22",
    Windowing "42P20",
    InsufficientResources "53000",
    DiskFull "53100",
    OutOfMemory "53200",
    TooManyConnections "53300",
    ConfiguredLimit "53400",
    LimitExceeded "54000",
    TooComplex "54001",
    TooManyColumns "54011",
    TooManyArguments "54023",
    WrongState "55000",
    ObjectInUse "55006",
    FixedSetting "55P02",
    LockNotAvailable "55P03",
    Canceled "57014",
    AdminShutdown "57P01",
    CannotConnect "57P03",
    IdleSessionTimeout "57P05",
    System "58000",
    Io "58030",
    SnapshotTooOld "72000",
    DataCorrupted "XX001",
}

/// The failure of a statement, or a notice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.message)]
pub struct Error(Box<Report>);

/// The content of an [`Error`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The class.
    pub code: Code,
    /// One sentence, in the words of PostgreSQL where it has the same error.
    pub message: String,
    /// The optional parts.
    pub fields: Vec<(Field, String)>,
    /// `None` if another try of the transaction would fail in the same way.
    pub retry: Option<Retry>,
    /// The byte of the parsed text at which it lies, until that becomes a [`Field::Position`].
    offset: Option<usize>,
}

/// An optional part of an error. Its value is its byte in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Field {
    /// A second sentence.
    Detail = b'D',
    /// Advice, or the state that the statement has left.
    Hint = b'H',
    /// The number of a character of the statement, from 1 on.
    Position = b'P',
    /// The line of `COPY` data.
    Where = b'W',
    /// The schema of the table or the type.
    Schema = b's',
    /// The name of a table.
    Table = b't',
    /// The name of a column.
    Column = b'c',
    /// The name of a domain.
    DataType = b'd',
    /// The name of a constraint.
    Constraint = b'n',
    /// The function of PostgreSQL by which drivers recognise the error.
    Routine = b'R',
}

/// The reason why another try of the transaction may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// What it has read has changed, or may have.
    Conflict,
    /// It has used a descriptor that is not current.
    StaleCatalog,
    /// A row has changed between the snapshot of a statement and its lock. Only that statement runs
    /// again.
    ChangedRow,
    /// It is the victim of a cycle of waits for keys.
    Deadlock,
    /// The statement fails before its end. After `ROLLBACK TO`, its try may continue with its
    /// locks.
    Interrupted,
    /// The statement fails, and its try can't continue. Only `ROLLBACK TO` leads to another one.
    AfterRollback,
}

impl Error {
    /// Returns an error without optional parts.
    #[cold]
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self(Box::new(Report {
            code,
            message: message.into(),
            fields: Vec::new(),
            retry: None,
            offset: None,
        }))
    }

    /// Returns the error of a try that contradicts what the client has seen of an earlier one.
    pub fn other_answer() -> Self {
        Self::from(Retry::Conflict).retried(Retry::AfterRollback)
    }

    /// Marks it as an error that another try may not have.
    pub fn retried(mut self, retry: Retry) -> Self {
        self.0.retry = Some(retry);
        self
    }

    /// Returns true if it follows from the statement and from what that has read.
    pub fn is_repeatable(&self) -> bool {
        self.retry.is_none() && self.code != Code::LockNotAvailable
    }

    /// Notes the byte of the parsed text at which it lies, unless an inner part has done that.
    pub fn at(mut self, offset: usize) -> Self {
        self.0.offset.get_or_insert(offset);
        self
    }

    /// Removes the byte that [`Error::at`] has noted, and returns it.
    pub fn take_offset(&mut self) -> Option<usize> {
        self.0.offset.take()
    }

    /// Returns it for a text other than the one in which it lies.
    pub fn without_offset(mut self) -> Self {
        self.0.offset = None;
        self
    }

    /// Adds an optional part.
    pub fn with(mut self, field: Field, text: impl Display) -> Self {
        self.0.fields.push((field, text.to_string()));
        self
    }
}

impl From<Retry> for Error {
    fn from(retry: Retry) -> Self {
        error!(SerializationFailure, "could not serialize access due to concurrent update")
            .retried(retry)
    }
}

impl Deref for Error {
    type Target = Report;

    fn deref(&self) -> &Report {
        &self.0
    }
}

/// Returns the error `0A000` for a feature of PostgreSQL that Palisade lacks.
pub fn unsupported<T>(feature: impl Display) -> Result<T> {
    fail!(NotSupported, "{feature} is not supported")
}
