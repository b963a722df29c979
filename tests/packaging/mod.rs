//! Installation and deployment: the packages, the scripts and the manual.

mod deployment;
mod installation;
mod scripts;
