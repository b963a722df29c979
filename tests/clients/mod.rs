//! The client libraries. `make test` runs those in `python` with unittest.

mod rust;
