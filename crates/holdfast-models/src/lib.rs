//! Small models of single protocol rules, and a model checker that visits every state of them.
//!
//! The simulator runs the real core through long runs and sees a few of them. A model contains only
//! some rules, and the checker sees every run of a few steps. When a promise breaks, it prints a
//! shortest way there. Each rule can be switched off: a test then says in how few steps that breaks
//! a promise.
//!
//! | model | rules | question |
//! |---|---|---|
//! | [`lives`] | D2, H1, H3, Q1 | which writes may a version vector claim to cover? |
//! | [`gc_barrier`] | G1, G2, G3 | when may a tombstone be removed? |
//! | [`rounds`] | C1, C3, C5, C6, C8 | has a race one winner, and a request one answer? |
//! | [`joint`] | L2 to L5, S2 | does a change of members keep every write? |
//! | [`leases`] | B4, B7 | does a change of the registry hold everywhere once it is answered? |
//! | [`locks`] | V2, V7, V8, V10 | does a lock hold, and is a removal forgotten safely? |
//! | [`absence`] | X1 | when may a replaced body be freed while members are absent? |
//! | [`witness`] | W1 to W5, T1 | can two servers and a witness lose a host whenever the budget says so? |
//! | [`damage`] | R3, with S2, E8, H2, L5 | when may a damaged member set its rows aside, and does healing end? |
//!
//! The tests take under a minute. `main.rs` checks larger scopes, of up to 4.2 million states.
//!
//! **Weak**: one key, at most three writes, fixed homes except in [`joint`], [`witness`] and [`damage`].
//! Clocks are only ordered.

// Layer: the model checker, and the parts that models share.
pub mod in_flight;
pub mod record;
pub mod search;

// Layer: the models.
pub mod absence;
pub mod damage;
pub mod gc_barrier;
pub mod joint;
pub mod leases;
pub mod lives;
pub mod locks;
pub mod rounds;
pub mod witness;
