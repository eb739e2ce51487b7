//! What the image in the passive slot needs in order to work again after a fallback or a rollback.
//!
//! | module | purpose |
//! | --- | --- |
//! | `last_upgrade` | records what the last upgrade has left in the slots |
//! | `image_files` | gives the previous image its files in persistent directories back |
//! | `passive_boot` | gives the previous image the extensions of the running system |
//! | `datastore` | decides whether the previous image can read the node's datastore |

pub(crate) mod datastore;
pub(crate) mod image_files;
pub(crate) mod last_upgrade;
pub(crate) mod passive_boot;
