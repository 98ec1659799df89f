//! The arithmetic of `timetz`.

use super::{call::Call, declaration::Function, times::around_clock};
use crate::{
    error::Result,
    functions,
    time::{
        Interval, Zone, ZonedTime,
        calendar::{self, DAY_US, SECOND_US},
    },
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1749 timetz_pl_interval(time: Timetz, span: Interval) -> Timetz, operator(1802, "+")
            => moved(time, span, 1);
        2547 interval_pl_timetz(span: Interval, time: Timetz) -> Timetz, operator(2552, "+")
            => moved(time, span, 1);
        1750 timetz_mi_interval(time: Timetz, span: Interval) -> Timetz, operator(1803, "-")
            => moved(time, span, -1);
        1297 datetimetz_pl(date: Date, time: Timetz) -> Timestamptz, operator(1361, "+")
            => on_date(date, time)?;
        1298 timetzdate_pl(time: Timetz, date: Date) -> Timestamptz, operator(1366, "+")
            => on_date(date, time)?;
        2038 timezone(offset: Interval, time: Timetz) -> Timetz => at_interval(time, offset)?;
    }
    Stable Strict {
        2037 timezone(zone: Text, time: Timetz) -> Timetz => in_zone(call, time, zone)?;
    }
};

fn moved(time: ZonedTime, span: Interval, sign: i64) -> i64 {
    ZonedTime { local_us: around_clock(time.local_us, span, sign), ..time }.pack()
}

fn on_date(days: i64, time: ZonedTime) -> Result<i64> {
    if calendar::is_finite(days) { calendar::timestamp(days, time.utc_us()) } else { Ok(days) }
}

fn at_offset(time: ZonedTime, east_s: i64) -> i64 {
    ZonedTime { local_us: (time.utc_us() + east_s * SECOND_US).rem_euclid(DAY_US), east_s }.pack()
}

fn at_interval(time: ZonedTime, offset: Interval) -> Result<i64> {
    if offset.months != 0 || offset.days != 0 {
        fail!(InvalidParameter, "interval time zone must not include months or days");
    }
    if offset.micros.unsigned_abs() >= DAY_US as u64 {
        fail!(InvalidZoneOffset, "time zone displacement out of range");
    }
    Ok(at_offset(time, offset.micros / SECOND_US))
}

/// A zone with daylight saving time has its present offset.
fn in_zone(call: &Call<'_>, time: ZonedTime, zone: &str) -> Result<i64> {
    Ok(at_offset(time, Zone::abbreviated_or_named(zone)?.offset_s(call.context.now_us())))
}
