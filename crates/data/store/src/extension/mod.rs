//! Values of the types beyond Redis's core, which the server knows only through `DataType`.

mod dispatch;
mod registry;

pub use dispatch::ExtensionProgress;
pub use registry::*;
