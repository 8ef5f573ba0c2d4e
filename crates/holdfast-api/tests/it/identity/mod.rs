//! Users, groups and named policies (rules I1 to I7): a property test of the model, and a guard for each rule.

mod dice;
mod oracle;
mod property;
mod rules;
mod steps;
mod world;
