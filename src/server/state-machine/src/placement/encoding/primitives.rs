//! Numbers, strings and containers, in postcard's wire format.

use super::{Decoded, Encodable, Reader, Writer};
use crate::versioned::DecodeError;
use placement_model::entity::{BrokerId, ClusterId, GroupId, OperatorId, PlanId};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// Lets postcard append to a borrowed buffer.
struct Append<'a>(&'a mut Vec<u8>);

impl Extend<u8> for Append<'_> {
    #[inline]
    fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
        self.0.extend(bytes);
    }
}

macro_rules! scalars {
    ($($name:ty),*) => {$(
        impl Encodable for $name {
            #[inline]
            fn write(&self, output: &mut Writer) {
                postcard::to_extend(self, Append(&mut output.bytes)).expect("a Vec cannot fill up");
            }

            fn read(input: &mut Reader<'_>) -> Decoded<Self> {
                let taken = postcard::take_from_bytes(input.bytes);
                let (value, rest) = taken.map_err(|error| DecodeError::Corrupt(error.to_string()))?;
                input.bytes = rest;
                Ok(value)
            }
        }
    )*};
}

scalars!(bool, u8, u32, u64, u128, usize, String);
scalars!(ClusterId, GroupId, BrokerId, OperatorId, PlanId);

/// Allocates only for the items that are present, whatever length the input claims.
fn read_items<T: Encodable, C: Default + Extend<T>>(input: &mut Reader<'_>) -> Decoded<C> {
    let mut items = C::default();
    for _ in 0..usize::read(input)? {
        items.extend(Some(T::read(input)?));
    }
    Ok(items)
}

macro_rules! sequences {
    ($($name:ty $(: $bound:ident)?),*) => {$(
        impl<T: Encodable $(+ $bound)?> Encodable for $name {
            fn write(&self, output: &mut Writer) {
                self.len().write(output);
                for item in self {
                    item.write(output);
                }
            }

            fn read(input: &mut Reader<'_>) -> Decoded<Self> {
                read_items::<T, Self>(input)
            }
        }
    )*};
}

sequences!(Vec<T>, SmallVec<T, 4>, BTreeSet<T>: Ord);

impl<K: Encodable + Ord, V: Encodable> Encodable for BTreeMap<K, V> {
    fn write(&self, output: &mut Writer) {
        self.len().write(output);
        for (key, value) in self {
            key.write(output);
            value.write(output);
        }
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Self> {
        read_items::<(K, V), Self>(input)
    }
}

impl<A: Encodable, B: Encodable> Encodable for (A, B) {
    fn write(&self, output: &mut Writer) {
        self.0.write(output);
        self.1.write(output);
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Self> {
        Ok((A::read(input)?, B::read(input)?))
    }
}

impl<T: Encodable> Encodable for Box<T> {
    fn write(&self, output: &mut Writer) {
        T::write(self, output);
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Self> {
        T::read(input).map(Box::new)
    }
}

impl<T: Encodable> Encodable for Option<T> {
    fn write(&self, output: &mut Writer) {
        self.is_some().write(output);
        if let Some(value) = self {
            value.write(output);
        }
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Self> {
        Ok(if bool::read(input)? {
            Some(T::read(input)?)
        } else {
            None
        })
    }
}

impl<T: Encodable, E: Encodable> Encodable for Result<T, E> {
    fn write(&self, output: &mut Writer) {
        self.is_err().write(output);
        match self {
            Ok(value) => value.write(output),
            Err(error) => error.write(output),
        }
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Self> {
        Ok(if bool::read(input)? {
            Err(E::read(input)?)
        } else {
            Ok(T::read(input)?)
        })
    }
}
