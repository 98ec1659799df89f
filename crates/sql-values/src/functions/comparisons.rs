//! The six comparisons of each type. All follow the order of [`Value`](crate::types::Value), except
//! for strings with a linguistic collation.

use std::cmp::Ordering;

use super::{call::Call, declaration::Function};
use crate::{
    error::Result,
    functions,
    types::{Record, check_comparable_fields},
};

/// Declares `=`, `<>`, `<`, `<=`, `>` and `>=` for each pair of types. Each has the OID of the
/// operator, and the OID and the name of its function.
macro_rules! comparisons {
    ($($left:ident $right:ident {
        $eq_operator:literal $eq_oid:literal $eq:ident,
        $ne_operator:literal $ne_oid:literal $ne:ident,
        $lt_operator:literal $lt_oid:literal $lt:ident,
        $le_operator:literal $le_oid:literal $le:ident,
        $gt_operator:literal $gt_oid:literal $gt:ident,
        $ge_operator:literal $ge_oid:literal $ge:ident,
    })*) => {
        functions! { |call| Immutable Strict {$(
            $eq_oid $eq(a: $left, b: $right) -> Bool, operator($eq_operator, "=")
                => call.arguments[0] == call.arguments[1];
            $ne_oid $ne(a: $left, b: $right) -> Bool, operator($ne_operator, "<>")
                => call.arguments[0] != call.arguments[1];
            $lt_oid $lt(a: $left, b: $right) -> Bool, operator($lt_operator, "<"), orders_values()
                => order(call)?.is_lt();
            $le_oid $le(a: $left, b: $right) -> Bool, operator($le_operator, "<="), orders_values()
                => order(call)?.is_le();
            $gt_oid $gt(a: $left, b: $right) -> Bool, operator($gt_operator, ">"), orders_values()
                => order(call)?.is_gt();
            $ge_oid $ge(a: $left, b: $right) -> Bool, operator($ge_operator, ">="), orders_values()
                => order(call)?.is_ge();
        )*}}
    };
}

pub(super) const FUNCTIONS: &[Function] = comparisons! {
    Bool Bool {
        91 60 booleq, 85 84 boolne, 58 56 boollt,
        1694 1691 boolle, 59 57 boolgt, 1695 1692 boolge,
    }
    Bytea Bytea {
        1955 1948 byteaeq, 1956 1953 byteane, 1957 1949 bytealt,
        1958 1950 byteale, 1959 1951 byteagt, 1960 1952 byteage,
    }
    Char Char {
        92 61 chareq, 630 70 charne, 631 1246 charlt,
        632 72 charle, 633 73 chargt, 634 74 charge,
    }
    Name Name {
        93 62 nameeq, 643 659 namene, 660 655 namelt,
        661 656 namele, 662 657 namegt, 663 658 namege,
    }
    Text Text {
        98 67 texteq, 531 157 textne, 664 740 text_lt,
        665 741 text_le, 666 742 text_gt, 667 743 text_ge,
    }
    Bpchar Bpchar {
        1054 1048 bpchareq, 1057 1053 bpcharne, 1058 1049 bpcharlt,
        1059 1050 bpcharle, 1060 1051 bpchargt, 1061 1052 bpcharge,
    }
    Int2 Int2 {
        94 63 int2eq, 519 145 int2ne, 95 64 int2lt,
        522 148 int2le, 520 146 int2gt, 524 151 int2ge,
    }
    Int4 Int4 {
        96 65 int4eq, 518 144 int4ne, 97 66 int4lt,
        523 149 int4le, 521 147 int4gt, 525 150 int4ge,
    }
    Int8 Int8 {
        410 467 int8eq, 411 468 int8ne, 412 469 int8lt,
        414 471 int8le, 413 470 int8gt, 415 472 int8ge,
    }
    Oid Oid {
        607 184 oideq, 608 185 oidne, 609 716 oidlt,
        611 717 oidle, 610 1638 oidgt, 612 1639 oidge,
    }
    Oidvector Oidvector {
        649 679 oidvectoreq, 644 619 oidvectorne, 645 677 oidvectorlt,
        647 678 oidvectorle, 646 681 oidvectorgt, 648 680 oidvectorge,
    }
    Float4 Float4 {
        620 287 float4eq, 621 288 float4ne, 622 289 float4lt,
        624 290 float4le, 623 291 float4gt, 625 292 float4ge,
    }
    Float8 Float8 {
        670 293 float8eq, 671 294 float8ne, 672 295 float8lt,
        673 296 float8le, 674 297 float8gt, 675 298 float8ge,
    }
    Float4 Float8 {
        1120 299 float48eq, 1121 300 float48ne, 1122 301 float48lt,
        1124 302 float48le, 1123 303 float48gt, 1125 304 float48ge,
    }
    Float8 Float4 {
        1130 305 float84eq, 1131 306 float84ne, 1132 307 float84lt,
        1134 308 float84le, 1133 309 float84gt, 1135 310 float84ge,
    }
    Numeric Numeric {
        1752 1718 numeric_eq, 1753 1719 numeric_ne, 1754 1722 numeric_lt,
        1755 1723 numeric_le, 1756 1720 numeric_gt, 1757 1721 numeric_ge,
    }
    Date Date {
        1093 1086 date_eq, 1094 1091 date_ne, 1095 1087 date_lt,
        1096 1088 date_le, 1097 1089 date_gt, 1098 1090 date_ge,
    }
    Time Time {
        1108 1145 time_eq, 1109 1106 time_ne, 1110 1102 time_lt,
        1111 1103 time_le, 1112 1104 time_gt, 1113 1105 time_ge,
    }
    Timestamp Timestamp {
        2060 2052 timestamp_eq, 2061 2053 timestamp_ne, 2062 2054 timestamp_lt,
        2063 2055 timestamp_le, 2064 2057 timestamp_gt, 2065 2056 timestamp_ge,
    }
    Timestamptz Timestamptz {
        1320 1152 timestamptz_eq, 1321 1153 timestamptz_ne, 1322 1154 timestamptz_lt,
        1323 1155 timestamptz_le, 1324 1157 timestamptz_gt, 1325 1156 timestamptz_ge,
    }
    Interval Interval {
        1330 1162 interval_eq, 1331 1163 interval_ne, 1332 1164 interval_lt,
        1333 1165 interval_le, 1334 1167 interval_gt, 1335 1166 interval_ge,
    }
    Uuid Uuid {
        2972 2956 uuid_eq, 2973 2959 uuid_ne, 2974 2954 uuid_lt,
        2976 2955 uuid_le, 2975 2958 uuid_gt, 2977 2957 uuid_ge,
    }
    Lsn Lsn {
        3222 3233 pg_lsn_eq, 3223 3236 pg_lsn_ne, 3224 3231 pg_lsn_lt,
        3226 3232 pg_lsn_le, 3225 3235 pg_lsn_gt, 3227 3234 pg_lsn_ge,
    }
    Jsonb Jsonb {
        3240 4043 jsonb_eq, 3241 4038 jsonb_ne, 3242 4039 jsonb_lt,
        3244 4041 jsonb_le, 3243 4040 jsonb_gt, 3245 4042 jsonb_ge,
    }
    Timetz Timetz {
        1550 1352 timetz_eq, 1551 1353 timetz_ne, 1552 1354 timetz_lt,
        1553 1355 timetz_le, 1554 1357 timetz_gt, 1555 1356 timetz_ge,
    }
    Inet Inet {
        1201 920 network_eq, 1202 925 network_ne, 1203 921 network_lt,
        1204 922 network_le, 1205 923 network_gt, 1206 924 network_ge,
    }
    Bit Bit {
        1784 1581 biteq, 1785 1582 bitne, 1786 1595 bitlt,
        1788 1594 bitle, 1787 1593 bitgt, 1789 1592 bitge,
    }
    Varbit Varbit {
        1804 1666 varbiteq, 1805 1667 varbitne, 1806 1671 varbitlt,
        1808 1670 varbitle, 1807 1669 varbitgt, 1809 1668 varbitge,
    }
    Citext Citext {
        0 0 citext_eq, 0 0 citext_ne, 0 0 citext_lt,
        0 0 citext_le, 0 0 citext_gt, 0 0 citext_ge,
    }
    AnyArray AnyArray {
        1070 744 array_eq, 1071 390 array_ne, 1072 391 array_lt,
        1074 393 array_le, 1073 392 array_gt, 1075 396 array_ge,
    }
    AnyEnum AnyEnum {
        3516 3508 enum_eq, 3517 3509 enum_ne, 3518 3510 enum_lt,
        3520 3512 enum_le, 3519 3511 enum_gt, 3521 3513 enum_ge,
    }
};

/// The types of a record's fields are known only when it is compared.
pub(super) const OF_RECORDS: &[Function] = functions! { |call|
    Immutable Strict {
        2981 record_eq(a: Record, b: Record) -> Bool, operator(2988, "=")
            => are_equal(call, a, b)?;
        2982 record_ne(a: Record, b: Record) -> Bool, operator(2989, "<>")
            => !are_equal(call, a, b)?;
        2983 record_lt(a: Record, b: Record) -> Bool, operator(2990, "<"), orders_values()
            => order_of_records(call, a, b)?.is_lt();
        2985 record_le(a: Record, b: Record) -> Bool, operator(2992, "<="), orders_values()
            => order_of_records(call, a, b)?.is_le();
        2984 record_gt(a: Record, b: Record) -> Bool, operator(2991, ">"), orders_values()
            => order_of_records(call, a, b)?.is_gt();
        2986 record_ge(a: Record, b: Record) -> Bool, operator(2993, ">="), orders_values()
            => order_of_records(call, a, b)?.is_ge();
    }
};

fn order(call: &Call<'_>) -> Result<Ordering> {
    call.compare(&call.arguments[0], &call.arguments[1])
}

fn order_of_records(call: &Call<'_>, left: &Record, right: &Record) -> Result<Ordering> {
    check_comparable_fields(left, right)?;
    order(call)
}

fn are_equal(call: &Call<'_>, left: &Record, right: &Record) -> Result<bool> {
    check_comparable_fields(left, right)?;
    Ok(call.arguments[0] == call.arguments[1])
}
