//! Converts the errors of the server's crates into a `Failure`, with each error's own advice for the operator.

use holdfast_api::frontends::BindError;
use holdfast_node::founding::FoundingError;
use holdfast_node::identity::IdentityError;
use holdfast_node::runtime::StartError;
use holdfast_store::StoreFailure;
use holdfast_terminal::failure::Failure;

/// Stands in for `From`, which this crate cannot implement between the types of two other crates.
pub trait AdvisedError {
    fn into_failure(self) -> Failure;
}

impl AdvisedError for StoreFailure {
    fn into_failure(self) -> Failure {
        Failure::new(self.to_string(), self.advice()).disk_full(self.found_no_room)
    }
}

impl AdvisedError for IdentityError {
    fn into_failure(self) -> Failure {
        Failure::new(self.to_string(), self.advice()).disk_full(self.is_disk_full())
    }
}

impl AdvisedError for FoundingError {
    fn into_failure(self) -> Failure {
        let is_disk_full = matches!(&self, Self::Identity(error) if error.is_disk_full());
        Failure::new(self.to_string(), self.advice()).disk_full(is_disk_full)
    }
}

impl AdvisedError for StartError {
    fn into_failure(self) -> Failure {
        let is_disk_full = match &self {
            Self::Identity(error) => error.is_disk_full(),
            Self::Sync(failure) => failure.found_no_room,
            other => other.is_disk_full(),
        };
        Failure::new(self.to_string(), self.advice()).disk_full(is_disk_full)
    }
}

impl AdvisedError for BindError {
    fn into_failure(self) -> Failure {
        Failure::new(self.to_string(), self.advice())
    }
}
