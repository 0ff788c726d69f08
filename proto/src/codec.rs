//! tonic's codec for prost, with buffers that start small.

use prost::Message;
use std::marker::PhantomData;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// The allocator has a stream to each agent, for which tonic would allocate 16 KiB. A buffer grows with its messages.
const INITIAL_BYTES: usize = 256;
/// Queued messages are sent together up to this size, as by default.
const BATCH_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
pub(crate) struct SmallCodec<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for SmallCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(BufferSettings::new(INITIAL_BYTES, BATCH_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<T, U>::raw_decoder(BufferSettings::new(INITIAL_BYTES, BATCH_BYTES))
    }
}
