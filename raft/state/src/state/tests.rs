//! Tests of the state's encodings and reads.

mod codecs;
mod reads;

use kelp_storage::WriteBatch;

use super::*;
use crate::model::*;
use crate::testing::keyspace;
use crate::testing::operations::clock;
