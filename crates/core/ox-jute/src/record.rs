//! A macro for declaring jute records.

/// Declares records, generating a struct, a [`Jute`](crate::Jute) codec and a field table for each.
///
/// Fields are encoded in declaration order. An unexpected null is reported only after the entire
/// record has been read, so truncation takes precedence. This matches Apache ZooKeeper, whose
/// decoder accepts null anywhere.
///
/// ```
/// ox_jute::records! {
///     /// Reads a znode's data and stat; `watch` sets a one-shot data watch.
///     GetDataRequest { path: String, watch: bool }
/// }
/// assert_eq!(GetDataRequest::FIELDS, [("path", "ustring"), ("watch", "boolean")]);
/// ```
#[macro_export]
macro_rules! records {
    ($($(#[$meta:meta])* $name:ident { $($field:ident: $type:ty),* $(,)? })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
        pub struct $name {
            $(#[doc = concat!("The `", stringify!($field), "` field.")] pub $field: $type,)*
        }

        impl $name {
            /// Names and jute types of the fields, in wire order.
            pub const FIELDS: &'static [(&'static str, &'static str)] =
                &[$((stringify!($field), <$type as $crate::Jute>::NAME)),*];
        }

        impl $crate::Jute for $name {
            const NAME: &'static str = stringify!($name);

            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                if const { $(<$type as $crate::Jute>::WIDTH > 0)&&* } {
                    let (mut bytes, mut at) = ([0; 0 $(+ <$type as $crate::Jute>::WIDTH)*], 0);
                    $(
                        let width = <$type as $crate::Jute>::WIDTH;
                        $crate::Jute::store(&self.$field, &mut bytes[at..at + width]);
                        at += width;
                    )*
                    return out.extend_from_slice(&bytes[..at]);
                }
                $($crate::Jute::encode(&self.$field, out);)*
            }

            #[inline]
            fn decode(input: &mut $crate::Decoder<'_>) -> Result<Self, $crate::DecodeError> {
                let _ = &input;
                $(let $field = $crate::null_error_to_none(<$type as $crate::Jute>::decode(input))?;)*
                Ok(Self { $($field: $field.ok_or($crate::DecodeError::Null)?,)* })
            }
        }
    )*};
}
