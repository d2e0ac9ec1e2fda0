//! Connecting to a Unix socket; on Linux, however long the path of its directory is.

use std::fs::File;
use std::io;
use std::path::Path;

use ticketcd_base::platform;
use tokio::net::UnixStream;

/// Longest path in the address of a socket: `sun_path` has 104 bytes on macOS and 108 on Linux, the last of which is zero.
const PATH_BYTES_MAX: usize = 103;

/// Connects to the socket at `path`. A path that does not fit into an address is replaced by one through a descriptor of its directory.
pub async fn connect(path: &Path) -> io::Result<UnixStream> {
    match path.parent().zip(path.file_name()) {
        Some((directory, name)) if path.as_os_str().len() > PATH_BYTES_MAX => {
            let directory = File::open(directory)?;
            let too_long = || io::Error::other(format!("its path has more than {PATH_BYTES_MAX} bytes; set TMPDIR to a shorter path"));
            UnixStream::connect(platform::current().path_of(&directory).ok_or_else(too_long)?.join(name)).await
        }
        _ => UnixStream::connect(path).await,
    }
}
