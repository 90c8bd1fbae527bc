//! The macros that turn the declarations of operations into types, codecs and dispatch functions.

/// Defines a struct that is encoded like one of a schema: its fields in order, and then tagged fields.
macro_rules! wire_struct {
    ($(#[$meta:meta])* $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl Wire for $name {
            const SIZE_MIN: usize = 1 $(+ <$type as Wire>::SIZE_MIN)*;

            fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                $(self.$field.put(form, out)?;)*
                record_schemas::codec::Tags::default().finish(form, out)
            }

            fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let value = Self { $($field: Wire::get(form, reader)?,)* };
                reader.tags(form, |_, _| Ok(false))?;
                Ok(value)
            }
        }
    };
}

macro_rules! operations {
    ($($(#[$site_doc:meta])* $site:ident, $dispatch:ident {
        $($(#[$doc:meta])* $number:literal $name:ident { $($field:ident: $type:ty),* } -> $response:ty,
            needs $permission:expr;)*
    })*) => {
        /// The part of the cluster that handles an operation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Site {
            $($(#[$site_doc])* $site,)*
        }

        /// The name and the number of an operation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum OperationKind {
            $($($name = $number,)*)*
        }

        /// The request of any operation.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum AnyRequest {
            $($($name($name),)*)*
        }

        /// The response of any operation.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(clippy::large_enum_variant, reason = "a response is encoded at once, and never stored")]
        pub enum AnyResponse {
            $($($name($response),)*)*
        }

        $($(
            wire_struct!($(#[$doc])* $name { $($field: $type),* });

            impl From<$name> for AnyRequest {
                fn from(request: $name) -> Self {
                    Self::$name(request)
                }
            }

            impl PrivateOperation for $name {
                const KIND: OperationKind = OperationKind::$name;
                type Response = $response;

                fn wrap_response(response: $response) -> AnyResponse {
                    AnyResponse::$name(response)
                }

                fn unwrap_response(response: AnyResponse) -> Option<$response> {
                    if let AnyResponse::$name(response) = response { Some(response) } else { None }
                }
            }
        )*)*

        impl OperationKind {
            pub const ALL: &[Self] = &[$($(Self::$name,)*)*];

            pub const fn site(self) -> Site {
                match self {
                    $($(Self::$name)|* => Site::$site,)*
                }
            }
        }

        impl AnyRequest {
            pub fn kind(&self) -> OperationKind {
                match self {
                    $($(Self::$name(_) => OperationKind::$name,)*)*
                }
            }

            #[allow(unused_variables, reason = "a permission may depend on any field")]
            pub fn permission(&self) -> Permission<'_> {
                match self {
                    $($(Self::$name($name { $($field),* }) => $permission,)*)*
                }
            }

            pub(crate) fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                match self {
                    $($(Self::$name(request) => request.put(form, out),)*)*
                }
            }

            pub(crate) fn get(kind: OperationKind, form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                match kind {
                    $($(OperationKind::$name => Wire::get(form, reader).map(Self::$name),)*)*
                }
            }
        }

        impl AnyResponse {
            pub(crate) fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                match self {
                    $($(Self::$name(response) => response.put(form, out),)*)*
                }
            }

            pub(crate) fn get(kind: OperationKind, form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                match kind {
                    $($(OperationKind::$name => Wire::get(form, reader).map(Self::$name),)*)*
                }
            }
        }

        impl Authorized {
            $(
                /// Passes the request to its handler. Fails if it belongs to another site.
                pub fn $dispatch<S, Output>(self, site: S) -> OperationResult<Output>
                where
                    $(S: Dispatch<$name, Output>,)*
                {
                    match self.0 {
                        $(AnyRequest::$name(request) => Ok(site.dispatch(request)),)*
                        _ => Err(OperationError::Unsupported),
                    }
                }
            )*
        }
    };
}
