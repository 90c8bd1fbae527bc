//! A macro for enums whose variants are selected by name on the command line.

macro_rules! kinds {
    ($(#[$type_doc:meta])* $type:ident, $noun:literal: $($(#[$doc:meta])* $kind:ident = $name:literal,)*) => {
        $(#[$type_doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type { $($(#[$doc])* $kind,)* }

        impl $type {
            /// All kinds.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$kind),*];

            /// Returns its name on the command line and in reports.
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl std::str::FromStr for $type {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
                    let names = Self::ALL.map(Self::name).join(", ");
                    format!("unknown {} '{text}'; valid names are {names}", $noun)
                })
            }
        }
    };
}

pub(crate) use kinds;
