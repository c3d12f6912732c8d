//! One table for each enum that travels as a byte, so that its bytes and names cannot disagree.

/// Declares an enum from its count of variants, and the byte and the name of each.
macro_rules! byte_enum {
    ($(#[$doc:meta])* $name:ident[$count:literal] {
        $($(#[$variant_doc:meta])* $variant:ident = $byte:literal, $text:literal;)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $byte,)*
        }

        impl $name {
            /// All of them, in order of their bytes.
            pub const ALL: [Self; $count] = [$(Self::$variant),*];

            /// The one that `byte` stands for, unless this version does not know it.
            pub const fn from_byte(byte: u8) -> Option<Self> {
                match byte {
                    $($byte => Some(Self::$variant),)*
                    _ => None,
                }
            }

            /// The byte that stands for it.
            pub const fn to_byte(self) -> u8 {
                self as u8
            }

            /// A short stable name for logs and metric labels.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

pub(crate) use byte_enum;
