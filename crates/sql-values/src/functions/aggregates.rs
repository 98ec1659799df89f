//! The aggregates, other than those that build JSON.

use std::cmp::Ordering;

use super::{
    declaration::{
        Aggregate::{self, Average, Collect, Count, Extreme, Fold, Join, Pairs, Sum, Variance},
        Function,
    },
    regression::Moments,
};
use crate::{functions, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Aggregate {
        2803 count() -> Int8 => Count;
        2147 count(value: Any) -> Int8 => Count;
        2109 sum(value: Int2) -> Int8 => Sum;
        2108 sum(value: Int4) -> Int8 => Sum;
        2107 sum(value: Int8) -> Numeric => Sum;
        2114 sum(value: Numeric) -> Numeric => Sum;
        2110 sum(value: Float4) -> Float4 => Sum;
        2111 sum(value: Float8) -> Float8 => Sum;
        2113 sum(value: Interval) -> Interval => Sum;
        2102 avg(value: Int2) -> Numeric => Average;
        2101 avg(value: Int4) -> Numeric => Average;
        2100 avg(value: Int8) -> Numeric => Average;
        2103 avg(value: Numeric) -> Numeric => Average;
        2104 avg(value: Float4) -> Float8 => Average;
        2105 avg(value: Float8) -> Float8 => Average;
        2106 avg(value: Interval) -> Interval => Average;

        2133 min(value: Int2) -> Int2 => MIN;
        2132 min(value: Int4) -> Int4 => MIN;
        2131 min(value: Int8) -> Int8 => MIN;
        2135 min(value: Float4) -> Float4 => MIN;
        2136 min(value: Float8) -> Float8 => MIN;
        2146 min(value: Numeric) -> Numeric => MIN;
        2145 min(value: Text) -> Text => MIN;
        2245 min(value: Bpchar) -> Bpchar => MIN;
        2134 min(value: Oid) -> Oid => MIN;
        2138 min(value: Date) -> Date => MIN;
        2139 min(value: Time) -> Time => MIN;
        2142 min(value: Timestamp) -> Timestamp => MIN;
        2143 min(value: Timestamptz) -> Timestamptz => MIN;
        2144 min(value: Interval) -> Interval => MIN;
        2140 min(value: Timetz) -> Timetz => MIN;
        3565 min(value: Inet) -> Inet => MIN;
        0 min(value: Citext) -> Citext => MIN;
        2051 min(value: AnyArray) -> AnyArray => MIN;
        3527 min(value: AnyEnum) -> AnyEnum => MIN;
        2117 max(value: Int2) -> Int2 => MAX;
        2116 max(value: Int4) -> Int4 => MAX;
        2115 max(value: Int8) -> Int8 => MAX;
        2119 max(value: Float4) -> Float4 => MAX;
        2120 max(value: Float8) -> Float8 => MAX;
        2130 max(value: Numeric) -> Numeric => MAX;
        2129 max(value: Text) -> Text => MAX;
        2244 max(value: Bpchar) -> Bpchar => MAX;
        2118 max(value: Oid) -> Oid => MAX;
        2122 max(value: Date) -> Date => MAX;
        2123 max(value: Time) -> Time => MAX;
        2126 max(value: Timestamp) -> Timestamp => MAX;
        2127 max(value: Timestamptz) -> Timestamptz => MAX;
        2128 max(value: Interval) -> Interval => MAX;
        2124 max(value: Timetz) -> Timetz => MAX;
        3564 max(value: Inet) -> Inet => MAX;
        0 max(value: Citext) -> Citext => MAX;
        2050 max(value: AnyArray) -> AnyArray => MAX;
        3526 max(value: AnyEnum) -> AnyEnum => MAX;

        2517 bool_and(value: Bool) -> Bool => AND;
        2519 every(value: Bool) -> Bool => AND;
        2518 bool_or(value: Bool) -> Bool => OR;
        2236 bit_and(value: Int2) -> Int2 => AND;
        2238 bit_and(value: Int4) -> Int4 => AND;
        2240 bit_and(value: Int8) -> Int8 => AND;
        2237 bit_or(value: Int2) -> Int2 => OR;
        2239 bit_or(value: Int4) -> Int4 => OR;
        2241 bit_or(value: Int8) -> Int8 => OR;
        6164 bit_xor(value: Int2) -> Int2 => XOR;
        6165 bit_xor(value: Int4) -> Int4 => XOR;
        6166 bit_xor(value: Int8) -> Int8 => XOR;

        2335 array_agg(value: AnyNonArray) -> AnyArray => ARRAY;
        4053 array_agg(value: AnyArray) -> AnyArray => STACK;
        3538 string_agg(value: Text, separator: Text) -> Text => Join;
        3545 string_agg(value: Bytea, separator: Bytea) -> Bytea => Join;

        2720 var_pop(value: Int2) -> Numeric => POPULATION_VARIANCE;
        2719 var_pop(value: Int4) -> Numeric => POPULATION_VARIANCE;
        2718 var_pop(value: Int8) -> Numeric => POPULATION_VARIANCE;
        2723 var_pop(value: Numeric) -> Numeric => POPULATION_VARIANCE;
        2721 var_pop(value: Float4) -> Float8 => POPULATION_VARIANCE;
        2722 var_pop(value: Float8) -> Float8 => POPULATION_VARIANCE;
        2643 var_samp(value: Int2) -> Numeric => SAMPLE_VARIANCE;
        2642 var_samp(value: Int4) -> Numeric => SAMPLE_VARIANCE;
        2641 var_samp(value: Int8) -> Numeric => SAMPLE_VARIANCE;
        2646 var_samp(value: Numeric) -> Numeric => SAMPLE_VARIANCE;
        2644 var_samp(value: Float4) -> Float8 => SAMPLE_VARIANCE;
        2645 var_samp(value: Float8) -> Float8 => SAMPLE_VARIANCE;
        2150 variance(value: Int2) -> Numeric => SAMPLE_VARIANCE;
        2149 variance(value: Int4) -> Numeric => SAMPLE_VARIANCE;
        2148 variance(value: Int8) -> Numeric => SAMPLE_VARIANCE;
        2153 variance(value: Numeric) -> Numeric => SAMPLE_VARIANCE;
        2151 variance(value: Float4) -> Float8 => SAMPLE_VARIANCE;
        2152 variance(value: Float8) -> Float8 => SAMPLE_VARIANCE;
        2726 stddev_pop(value: Int2) -> Numeric => POPULATION_DEVIATION;
        2725 stddev_pop(value: Int4) -> Numeric => POPULATION_DEVIATION;
        2724 stddev_pop(value: Int8) -> Numeric => POPULATION_DEVIATION;
        2729 stddev_pop(value: Numeric) -> Numeric => POPULATION_DEVIATION;
        2727 stddev_pop(value: Float4) -> Float8 => POPULATION_DEVIATION;
        2728 stddev_pop(value: Float8) -> Float8 => POPULATION_DEVIATION;
        2714 stddev_samp(value: Int2) -> Numeric => SAMPLE_DEVIATION;
        2713 stddev_samp(value: Int4) -> Numeric => SAMPLE_DEVIATION;
        2712 stddev_samp(value: Int8) -> Numeric => SAMPLE_DEVIATION;
        2717 stddev_samp(value: Numeric) -> Numeric => SAMPLE_DEVIATION;
        2715 stddev_samp(value: Float4) -> Float8 => SAMPLE_DEVIATION;
        2716 stddev_samp(value: Float8) -> Float8 => SAMPLE_DEVIATION;
        2156 stddev(value: Int2) -> Numeric => SAMPLE_DEVIATION;
        2155 stddev(value: Int4) -> Numeric => SAMPLE_DEVIATION;
        2154 stddev(value: Int8) -> Numeric => SAMPLE_DEVIATION;
        2159 stddev(value: Numeric) -> Numeric => SAMPLE_DEVIATION;
        2157 stddev(value: Float4) -> Float8 => SAMPLE_DEVIATION;
        2158 stddev(value: Float8) -> Float8 => SAMPLE_DEVIATION;

        2818 regr_count(y: Float8, x: Float8) -> Int8 => Count;
        2822 regr_avgx(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.sum_x / all.count));
        2823 regr_avgy(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.sum_y / all.count));
        2819 regr_sxx(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.xx));
        2820 regr_syy(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.yy));
        2821 regr_sxy(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.xy));
        2825 regr_slope(y: Float8, x: Float8) -> Float8 => Pairs(Moments::slope);
        2826 regr_intercept(y: Float8, x: Float8) -> Float8 => Pairs(Moments::intercept);
        2824 regr_r2(y: Float8, x: Float8) -> Float8 => Pairs(Moments::determination);
        2829 corr(y: Float8, x: Float8) -> Float8 => Pairs(Moments::correlation);
        2827 covar_pop(y: Float8, x: Float8) -> Float8 => Pairs(|all| Some(all.xy / all.count));
        2828 covar_samp(y: Float8, x: Float8) -> Float8 => Pairs(Moments::sample_covariance);
    }
};

const MIN: Aggregate = Extreme(Ordering::Less);
const MAX: Aggregate = Extreme(Ordering::Greater);

const AND: Aggregate = Fold(|all, next| (all.int() & next.int()).into());
const OR: Aggregate = Fold(|all, next| (all.int() | next.int()).into());
const XOR: Aggregate = Fold(|all, next| (all.int() ^ next.int()).into());

const ARRAY: Aggregate = Collect(|call| Ok(Value::Array(call.arguments.into())));
const STACK: Aggregate = Collect(|call| Value::stack_rows(call.arguments));

const POPULATION_VARIANCE: Aggregate = Variance { is_sample: false, takes_root: false };
const SAMPLE_VARIANCE: Aggregate = Variance { is_sample: true, takes_root: false };
const POPULATION_DEVIATION: Aggregate = Variance { is_sample: false, takes_root: true };
const SAMPLE_DEVIATION: Aggregate = Variance { is_sample: true, takes_root: true };
