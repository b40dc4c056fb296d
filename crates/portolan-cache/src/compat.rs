//! Former names, for programs from before the first release.

use crate::RequestedName;

#[doc(hidden)]
#[deprecated(note = "use `RequestedName`")]
pub type Wanted<K> = RequestedName<K>;
