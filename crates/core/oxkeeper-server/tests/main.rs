//! The integration tests, in one executable.

mod embedded;
mod four_letter_words;
