//! A grant belongs to the login that got it: a logout ends it, and a validation replaces it.
#![cfg(test)]

mod claims;
mod logouts;
mod scripts;
mod support;
mod validations;
