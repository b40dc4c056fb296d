use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Calls a user's code, and returns the message of its panic. The panic hook of the process has already reported the panic.
///
/// `call` must not leave borrowed data in an invalid state. Callers therefore only pass shared references, or drop the data
/// afterwards.
#[expect(clippy::disallowed_methods, reason = "the replacement of the function")]
pub fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|payload| panic_message(&*payload))
}

/// The message in the payload of a panic.
#[must_use]
pub fn panic_message(payload: &(dyn Any + Send)) -> String {
    let formatted = || payload.downcast_ref::<String>().map(String::as_str);
    let message = payload.downcast_ref::<&str>().copied().or_else(formatted);
    message.unwrap_or("a panic without a message").to_owned()
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::panic::panic_any;

    use super::*;

    #[test]
    fn each_kind_of_payload_has_a_message() {
        let message = |call: fn()| catch_panic(call).unwrap_err();
        assert_eq!(message(|| panic!("literal")), "literal");
        assert_eq!(message(|| panic!("number {}", black_box(7))), "number 7");
        assert_eq!(message(|| panic_any(7)), "a panic without a message");
        assert_eq!(catch_panic(|| 7), Ok(7));
    }
}
