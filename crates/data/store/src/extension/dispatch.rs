//! Turns the list of data types into an enum whose methods call `DataType`. Unlike a `Box<dyn>`, an enum needs no
//! allocation of its own, and lets handlers match on their type.

use std::any::Any;

/// The `DataType::Progress` of a value that is being written in parts, whatever its type.
#[derive(Debug, Default)]
pub struct ExtensionProgress(Option<Box<dyn Any + Send + Sync>>);

impl ExtensionProgress {
    pub(super) fn get<T: Any + Default + Send + Sync>(&mut self) -> &mut T {
        let progress = self.0.get_or_insert_with(|| Box::new(T::default()));
        progress.downcast_mut().expect("all parts belong to one value")
    }
}

/// Defines `Extension` and `ExtensionRef` with one variant for each of the listed types.
macro_rules! register {
    ($($name:ident($type:ty),)*) => {
        use redoubt_datatype::{DataType, LinkRenamer};
        use redoubt_datatype::mover::Mover;
        use redoubt_datatype::rdb::{RdbRead, RdbResult, RdbSkip, RdbWrite, TypeFormat};

        /// An owned value of a type beyond Redis's core.
        #[derive(Clone, Debug)]
        #[expect(missing_docs, reason = "the registered types")]
        pub enum Extension {
            $($name($type),)*
        }

        /// A shared borrow of a value of a type beyond Redis's core.
        #[derive(Clone, Copy, Debug)]
        #[expect(missing_docs, reason = "the registered types")]
        pub enum ExtensionRef<'a> {
            $($name(&'a <$type as DataType>::View),)*
        }

        $(impl From<$type> for Extension {
            fn from(value: $type) -> Extension {
                Extension::$name(value)
            }
        })*

        impl Extension {
            /// Returns the formats of all registered types.
            pub fn formats() -> impl Iterator<Item = &'static TypeFormat> {
                [$(<$type as DataType>::FORMATS),*].into_iter().flatten()
            }

            /// Reads a value in one of `formats`. See `DataType::read`.
            pub fn read(input: &mut impl RdbRead, format: &TypeFormat, version: u64) -> RdbResult<Extension> {
                $(if <$type as DataType>::FORMATS.contains(format) {
                    return <$type as DataType>::read(input, format, version).map(Extension::$name);
                })*
                unreachable!("{} is not registered", format.name)
            }

            /// Skips a value in one of `formats`. See `DataType::skip`.
            pub fn skip<S: RdbSkip>(input: &mut S, format: &TypeFormat) -> Option<Result<(), S::Error>> {
                $(if <$type as DataType>::FORMATS.contains(format) {
                    return <$type as DataType>::skip(input);
                })*
                None
            }

            /// Borrows the value for reading.
            #[inline]
            pub fn view(&self) -> ExtensionRef<'_> {
                match self {
                    $(Extension::$name(value) => ExtensionRef::$name(DataType::view(value)),)*
                }
            }

            /// See `DataType::elements`.
            pub(crate) fn elements(&self) -> usize {
                match self {
                    $(Extension::$name(value) => DataType::elements(value),)*
                }
            }

            /// See `DataType::memory`.
            pub(crate) fn memory(&self) -> usize {
                match self {
                    $(Extension::$name(value) => DataType::memory(value),)*
                }
            }

            /// See `DataType::set_key`.
            pub(crate) fn set_key(&mut self, key: &[u8]) {
                match self {
                    $(Extension::$name(value) => DataType::set_key(value, key),)*
                }
            }

            /// See `DataType::relink`.
            pub fn relink(&mut self, rename: &mut LinkRenamer<'_>) {
                match self {
                    $(Extension::$name(value) => DataType::relink(value, rename),)*
                }
            }

            /// See `DataType::shrink_to_fit`.
            pub(crate) fn shrink_to_fit(&mut self) {
                match self {
                    $(Extension::$name(value) => DataType::shrink_to_fit(value),)*
                }
            }

            /// See `DataType::defragment`.
            pub(crate) fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> Option<u64> {
                match self {
                    $(Extension::$name(value) => DataType::defragment(value, cursor, mover),)*
                }
            }
        }

        impl ExtensionRef<'_> {
            /// See `DataType::format`.
            pub fn format(self) -> &'static TypeFormat {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::format(value),)*
                }
            }

            /// See `DataType::ENCODING`.
            pub(crate) fn encoding(self) -> &'static str {
                match self {
                    $(ExtensionRef::$name(_) => <$type as DataType>::ENCODING,)*
                }
            }

            /// Returns the address of the value in memory.
            pub fn address(self) -> usize {
                match self {
                    $(ExtensionRef::$name(value) => std::ptr::from_ref(value).addr(),)*
                }
            }

            /// See `DataType::copy`.
            pub(crate) fn copy(self) -> Extension {
                match self {
                    $(ExtensionRef::$name(value) => Extension::$name(<$type as DataType>::copy(value)),)*
                }
            }

            /// See `DataType::labels`.
            pub(crate) fn labels(self, visit: &mut dyn FnMut(&[u8], &[u8])) {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::labels(value, visit),)*
                }
            }

            /// See `DataType::links`.
            pub fn links(self, visit: &mut dyn FnMut(&[u8])) {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::links(value, visit),)*
                }
            }

            /// See `DataType::is_exhausted`.
            pub(crate) fn is_exhausted(self) -> bool {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::is_exhausted(value),)*
                }
            }

            /// See `DataType::prefetch`.
            #[inline]
            pub(crate) fn prefetch(self, elements: &[&[u8]], prefetch: impl Fn(&u8) + Copy) {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::prefetch(value, elements, prefetch),)*
                }
            }

            /// See `DataType::write`.
            pub fn write(self, out: &mut impl RdbWrite) -> RdbResult<()> {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::write(value, out),)*
                }
            }

            /// See `DataType::write_part`.
            pub fn write_part(self, out: &mut impl RdbWrite, at: &mut ExtensionProgress) -> RdbResult<bool> {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::write_part(value, out, at.get()),)*
                }
            }

            /// See `DataType::for_dump`.
            pub fn for_dump(self) -> Option<Extension> {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::for_dump(value).map(Extension::$name),)*
                }
            }

            /// See `DataType::rewrite_part`.
            pub fn rewrite_part(self, key: &[u8], out: &mut Vec<u8>, at: &mut ExtensionProgress) -> Option<bool> {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::rewrite_part(value, key, out, at.get()),)*
                }
            }

            /// See `DataType::digest`.
            pub fn digest(self, visit: &mut dyn FnMut(&[&[u8]])) -> bool {
                match self {
                    $(ExtensionRef::$name(value) => <$type as DataType>::digest(value, visit),)*
                }
            }
        }
    };
}

pub(super) use register;
