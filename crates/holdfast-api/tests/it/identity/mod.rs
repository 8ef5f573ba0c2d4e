//! Users, groups and named policies (rules I1 to I8): property tests of the model and of denials, and a guard for each rule.

mod denials;
mod dice;
mod oracle;
mod property;
mod rules;
mod steps;
mod world;
