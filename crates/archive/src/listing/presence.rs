//! Questions about a result that need no archive.

use super::{Listing, NamedLink, PackError, Purpose, Root, Selection};
use std::{path::Path, time::SystemTime};

impl Listing {
    /// Whether [`Self::of_result`] would have anything. It does not read a directory that the output itself names.
    pub fn has_result(root: &Root, output: &Selection) -> Result<bool, PackError> {
        if output.pattern().is_some() {
            return Ok(!Self::of_result(root, output)?.is_empty());
        }
        let path = Path::new(&output.path);
        let mut listing = Self::new(root, Purpose::Result);
        let source = listing.source_of(path, NamedLink::Followed)?;
        listing.add_entry(&source, path)?;
        Ok(!listing.is_empty())
    }

    /// On a file system that does not record when a file was created, any file counts.
    pub fn has_file_created_by(&self, time: SystemTime) -> bool {
        let mut files = self.entries.values().filter(|entry| entry.metadata.is_file());
        files.any(|file| file.metadata.created().map_or(true, |created| created <= time))
    }
}
