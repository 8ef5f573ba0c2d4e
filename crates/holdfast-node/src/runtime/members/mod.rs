//! The other members as this node sees them: who they are (`list`, `changes`), where they are
//! (`address_book`, `search`), whether they are up (`status`, `links`), which releases they run (`levels`), and
//! how a new one is admitted (`admission`, `returning`).

pub(super) mod address_book;
pub(super) mod admission;
pub(super) mod changes;
pub(super) mod levels;
pub(super) mod links;
pub(super) mod list;
pub(super) mod returning;
pub(super) mod search;
mod status;
