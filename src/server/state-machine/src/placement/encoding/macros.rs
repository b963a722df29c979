//! Turns the tables of `layouts` into implementations of `Encodable`. They name every field and variant, so an addition
//! to the model does not compile until it has a layout.

/// `Name { positional, ... ; trailing } since FORMAT { TAG: added, ... };`
macro_rules! structs {
    ($(
        $name:ident { $($field:ident),* $(; $trailing:ident)? }
        $(since $format:literal { $($tag:literal: $added:ident),* })*;
    )*) => {$(
        impl super::Encodable for $name {
            fn write(&self, output: &mut super::Writer) {
                $(super::Encodable::write(&self.$field, output);)*
                $(output.trailing(&self.$trailing);)?
                $($(output.added($format, $tag, &self.$added);)*)*
                output.end();
            }

            fn read(input: &mut super::Reader<'_>) -> super::Decoded<Self> {
                let value = $name {
                    $($field: super::Encodable::read(input)?,)*
                    $($trailing: input.trailing()?,)?
                    $($($added: input.added($tag)?,)*)*
                };
                input.end(stringify!($name))?;
                Ok(value)
            }
        }
    )*};
}

/// `Name { INDEX Unit, INDEX Tuple(a, b), INDEX Struct { a } since FORMAT { TAG: b }, INDEX @ FORMAT Added }`
macro_rules! enums {
    ($($name:ident {$(
        $index:literal $(@ $since:literal)? $variant:ident
        $(($($item:ident),*))?
        $({ $($field:ident),* } $(since $format:literal { $($tag:literal: $added:ident),* })*)?
    ),* $(,)?})*) => {$(
        impl super::Encodable for $name {
            fn write(&self, output: &mut super::Writer) {
                match self {$(
                    $name::$variant $(($($item),*))? $({ $($field,)* $($($added,)*)* })? => {
                        $(output.require($since);)?
                        <u32 as super::Encodable>::write(&$index, output);
                        $($(super::Encodable::write($item, output);)*)?
                        $(
                            $(super::Encodable::write($field, output);)*
                            $($(output.added($format, $tag, $added);)*)*
                            output.end();
                        )?
                    }
                )*}
            }

            fn read(input: &mut super::Reader<'_>) -> super::Decoded<Self> {
                Ok(match <u32 as super::Encodable>::read(input)? {
                    $($index => {
                        $($(let $item = super::Encodable::read(input)?;)*)?
                        $(
                            $(let $field = super::Encodable::read(input)?;)*
                            $($(let $added = input.added($tag)?;)*)*
                            input.end(stringify!($variant))?;
                        )?
                        $name::$variant $(($($item),*))? $({ $($field,)* $($($added,)*)* })?
                    })*
                    index => return Err(super::unknown("variant", index, stringify!($name))),
                })
            }
        }
    )*};
}

pub(super) use {enums, structs};
