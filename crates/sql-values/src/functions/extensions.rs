//! The built-in extensions. A database has their functions only after `CREATE EXTENSION`.

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::{
    bytes::{digest, hash_in_pieces},
    declaration::{Effect, Extension, Function},
};
use crate::{error::Result, functions, types::Type};

const UUID: &Extension = &Extension {
    name: "uuid-ossp",
    version: "1.1",
    comment: "generate universally unique identifiers (UUIDs)",
    ty: None,
};

const CRYPTO: &Extension =
    &Extension { name: "pgcrypto", version: "1.3", comment: "cryptographic functions", ty: None };

const CITEXT: &Extension = &Extension {
    name: "citext",
    version: "1.6",
    comment: "data type for case-insensitive character strings",
    ty: Some(Type::Citext),
};

/// Its view is always there, in `pg_catalog`.
const STATEMENTS: &Extension = &Extension {
    name: "pg_stat_statements",
    version: "1.10",
    comment: "track planning and execution statistics of all SQL statements executed",
    ty: None,
};

/// All that can be created.
pub const EXTENSIONS: &[&Extension] = &[CITEXT, STATEMENTS, CRYPTO, UUID];

impl Extension {
    /// Returns the extension that has a type, or the elements of an array.
    pub fn of_type(ty: Type) -> Option<&'static Self> {
        EXTENSIONS.iter().copied().find(|extension| extension.ty == Some(ty.scalar()))
    }
}

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        0 uuid_nil() -> Uuid, of_extension(UUID) => vec![0; 16];
        0 uuid_ns_dns() -> Uuid, of_extension(UUID) => standard_namespace(0);
        0 uuid_ns_url() -> Uuid, of_extension(UUID) => standard_namespace(1);
        0 uuid_ns_oid() -> Uuid, of_extension(UUID) => standard_namespace(2);
        0 uuid_ns_x500() -> Uuid, of_extension(UUID) => standard_namespace(4);
        0 uuid_generate_v3(namespace: Uuid, name: Text) -> Uuid, of_extension(UUID), named()
            => uuid_of_name::<Md5>(3, namespace.bytes(), name);
        0 uuid_generate_v5(namespace: Uuid, name: Text) -> Uuid, of_extension(UUID), named()
            => uuid_of_name::<Sha1>(5, namespace.bytes(), name);

        0 digest(data: Text, algorithm: Text) -> Bytea, of_extension(CRYPTO)
            => (Algorithm::named(algorithm)?.digest)(data.as_bytes())?;
        0 digest(data: Bytea, algorithm: Text) -> Bytea, of_extension(CRYPTO)
            => (Algorithm::named(algorithm)?.digest)(data)?;
        0 hmac(data: Text, key: Text, algorithm: Text) -> Bytea, of_extension(CRYPTO)
            => (Algorithm::named(algorithm)?.hmac)(data.as_bytes(), key.as_bytes())?;
        0 hmac(data: Bytea, key: Bytea, algorithm: Text) -> Bytea, of_extension(CRYPTO)
            => (Algorithm::named(algorithm)?.hmac)(data, key)?;
    }
    Volatile Effect {
        0 uuid_generate_v4() -> Uuid, of_extension(UUID) => Effect::Uuid;
        // A node is no machine with an address, so both have a random one.
        0 uuid_generate_v1() -> Uuid, of_extension(UUID) => Effect::TimeUuid;
        0 uuid_generate_v1mc() -> Uuid, of_extension(UUID) => Effect::TimeUuid;
        0 gen_random_bytes(count: Int4) -> Bytea, of_extension(CRYPTO) => Effect::RandomBytes;
    }
    Volatile Unsupported {
        0 crypt(password: Text, salt: Text) -> Text, of_extension(CRYPTO) => ();
        0 gen_salt(algorithm: Text) -> Text, of_extension(CRYPTO) => ();
        0 gen_salt(algorithm: Text, rounds: Int4) -> Text, of_extension(CRYPTO) => ();
        0 encrypt(data: Bytea, key: Bytea, cipher: Text) -> Bytea, of_extension(CRYPTO) => ();
        0 decrypt(data: Bytea, key: Bytea, cipher: Text) -> Bytea, of_extension(CRYPTO) => ();
        0 pgp_sym_encrypt(data: Text, key: Text, options: Text = "")
            -> Bytea, of_extension(CRYPTO) => ();
        0 pgp_sym_decrypt(data: Bytea, key: Text, options: Text = "")
            -> Text, of_extension(CRYPTO) => ();
        0 pgp_pub_encrypt(data: Text, key: Bytea, options: Text = "")
            -> Bytea, of_extension(CRYPTO) => ();
        0 pgp_pub_decrypt(data: Bytea, key: Bytea, password: Text = "", options: Text = "")
            -> Text, of_extension(CRYPTO) => ();
    }
};

/// Returns a namespace of RFC 9562. They differ only in one digit.
fn standard_namespace(digit: u128) -> Vec<u8> {
    (0x6ba7_b810_9dad_11d1_80b4_00c0_4fd4_30c8 | digit << 96).to_be_bytes().into()
}

/// Returns the bytes of a UUID, in which the version and the variant replace six of the bits.
pub fn uuid_with_version(version: u8, bits: u128) -> Vec<u8> {
    let others = bits & !(0xf << 76 | 3 << 62);
    (others | u128::from(version) << 76 | 2 << 62).to_be_bytes().into()
}

fn uuid_of_name<D: Digest>(version: u8, namespace: &[u8], name: &str) -> Vec<u8> {
    let digest = D::new().chain_update(namespace).chain_update(name).finalize();
    let bits = digest.first_chunk().expect("each digest has 16 bytes");
    uuid_with_version(version, u128::from_be_bytes(*bits))
}

struct Algorithm {
    digest: fn(data: &[u8]) -> Result<Vec<u8>>,
    hmac: fn(data: &[u8], key: &[u8]) -> Result<Vec<u8>>,
}

impl Algorithm {
    fn named(name: &str) -> Result<Self> {
        Ok(match &*name.to_ascii_lowercase() {
            "md5" => Self::of::<Md5>(),
            "sha1" => Self::of::<Sha1>(),
            "sha224" => Self::of::<Sha224>(),
            "sha256" => Self::of::<Sha256>(),
            "sha384" => Self::of::<Sha384>(),
            "sha512" => Self::of::<Sha512>(),
            _ => fail!(InvalidParameter, "Cannot use \"{name}\": No such hash algorithm"),
        })
    }

    fn of<D: Digest + EagerHash>() -> Self {
        Self {
            digest: digest::<D>,
            hmac: |data, key| {
                let mut mac = Hmac::<D>::new_from_slice(key).expect("a key may have any length");
                hash_in_pieces(data, |piece| mac.update(piece))?;
                Ok(mac.finalize().into_bytes().to_vec())
            },
        }
    }
}
