//! Turns the errors of the server's crates into failures. Each of them says itself what an operator should do.

use holdfast_cli::failure::Failure;

/// Stands in for `From`, which this crate cannot implement between the types of two other crates.
pub trait AdvisedError {
    fn into_failure(self) -> Failure;
}

macro_rules! errors_with_advice {
    ($($error:ty),+ $(,)?) => {$(
        impl AdvisedError for $error {
            fn into_failure(self) -> Failure {
                Failure::new(self.to_string(), self.advice())
            }
        }
    )+};
}

errors_with_advice!(
    holdfast_store::StoreFailure,
    holdfast_node::founding::FoundingError,
    holdfast_node::identity::IdentityError,
    holdfast_node::runtime::StartError,
    holdfast_api::frontends::BindError,
);
