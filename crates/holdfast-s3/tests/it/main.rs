//! Tests of the protocol from bytes to operations, without a server.

mod examples;
mod fuzz;
mod portable;
mod reader;
mod short_pages;
