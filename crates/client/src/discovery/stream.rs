//! A connection to an allocator.

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection to an allocator, plain or encrypted.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}
