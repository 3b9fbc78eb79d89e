//! Opens the data that each release stored, through the current API. `data/README.md` lists it.
//!
//! The room types in these modules are those that wrote the data, so never change their fields. Their names
//! repeat, which is why each module builds its own application.

mod arenas;
mod bags;
mod commands;
mod database;
mod desks;
mod duels;
mod erasures;
mod farms;
mod fixtures;
mod project_files;
mod removals;
mod replicated;
mod returns;
mod scripts;
mod shelves;
mod strikes;
mod support;
mod tables;
mod vaults;
mod voters;
mod zones;
