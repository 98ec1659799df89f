//! The abbreviations of zones that PostgreSQL knows by default, in lower case.

type Names = &'static [&'static str];

/// The abbreviations that always had the same offset: the minutes east of Greenwich, the names of
/// standard times, and those of daylight saving times.
pub(super) const FIXED: &[(i64, Names, Names)] = &[
    (-600, &["hst", "taht"], &[]),
    (-570, &["mart"], &[]),
    (-540, &["akst", "gamt"], &[]),
    (-480, &["pst"], &["akdt"]),
    (-420, &["mst"], &["pdt"]),
    (-360, &["cst", "galt"], &["mdt"]),
    (-300, &["act", "cot", "est", "pet"], &["cdt"]),
    (-240, &["amt", "ast", "bot"], &["edt"]),
    (-210, &["nft", "nst"], &[]),
    (-180, &["bra", "brt", "gft", "pmst", "uyt", "wgt"], &["adt", "clst", "pyst"]),
    (-150, &[], &["ndt"]),
    (-120, &["fnt"], &["brst", "pmdt", "uyst", "wgst"]),
    (-60, &["azot", "egt"], &["fnst"]),
    (0, &["gmt", "uct", "ut", "utc", "wet", "z", "zulu"], &["azost", "egst"]),
    (60, &["cet", "met", "mez", "wat"], &["bst", "wetdst"]),
    (120, &["eet", "ist", "sast"], &["bdst", "cest", "cetdst", "mest", "mesz", "metdst"]),
    (180, &["eat", "fet"], &["eest", "eetdst", "idt"]),
    (210, &["irt"], &[]),
    (240, &["mut", "ret", "sct"], &["msd"]),
    (270, &["aft"], &[]),
    (300, &["mvt", "pkt", "tft", "tjt", "uzt"], &["must"]),
    (345, &["npt"], &[]),
    (360, &["almt", "bdt", "btt", "xjt"], &["kgst", "pkst", "uzst", "yekst"]),
    (390, &["mmt"], &[]),
    (420, &["cxt", "ict", "wast"], &["almst"]),
    (480, &["awst", "bnt", "bort", "cct", "hkt", "myt", "pht"], &["wadt"]),
    (525, &["acwst"], &[]),
    (540, &["jayt", "jst", "kst", "pwt"], &["awsst", "ulast", "wdt"]),
    (570, &["acst", "cast"], &[]),
    (600, &["aest", "chut", "ddut", "ligt", "mpt", "pgt", "trut", "yapt"], &["kdt"]),
    (630, &["lhst"], &["acdt", "acsst", "cadt", "sadt"]),
    (660, &["pont", "vut"], &["aedt", "aesst"]),
    (720, &["fjt", "gilt", "mht", "nzst", "nzt", "tvt", "wakt", "wft"], &[]),
    (765, &["chast"], &[]),
    (780, &["tot"], &["fjst", "nzdt"]),
    (825, &[], &["chadt"]),
];

/// The zones that other abbreviations follow, because their offsets have changed over time.
pub(super) const FOLLOWED: &[(&str, Names)] = &[
    ("America/Argentina/Buenos_Aires", &["arst", "art"]),
    ("America/Asuncion", &["pyt"]),
    ("America/Caracas", &["vet"]),
    ("America/Guyana", &["gyt"]),
    ("America/Santiago", &["clt"]),
    ("Antarctica/Davis", &["davt"]),
    ("Antarctica/Mawson", &["mawt"]),
    ("Asia/Anadyr", &["anast", "anat"]),
    ("Asia/Ashgabat", &["tmt"]),
    ("Asia/Baku", &["azst", "azt"]),
    ("Asia/Bishkek", &["kgt"]),
    ("Asia/Colombo", &["lkt"]),
    ("Asia/Irkutsk", &["irkst", "irkt"]),
    ("Asia/Kamchatka", &["petst", "pett"]),
    ("Asia/Krasnoyarsk", &["krast", "krat"]),
    ("Asia/Magadan", &["magst", "magt"]),
    ("Asia/Novosibirsk", &["novst", "novt"]),
    ("Asia/Omsk", &["omsst", "omst"]),
    ("Asia/Singapore", &["sgt"]),
    ("Asia/Tbilisi", &["gest", "get"]),
    ("Asia/Ulaanbaatar", &["ulat"]),
    ("Asia/Vladivostok", &["vlast", "vlat"]),
    ("Asia/Yakutsk", &["yakst", "yakt"]),
    ("Asia/Yekaterinburg", &["yekt"]),
    ("Asia/Yerevan", &["amst"]),
    ("Atlantic/Stanley", &["fkst", "fkt"]),
    ("Australia/Lord_Howe", &["lhdt"]),
    ("Europe/Moscow", &["msk"]),
    ("Europe/Volgograd", &["volt"]),
    ("Indian/Chagos", &["iot"]),
    ("Pacific/Easter", &["easst", "east"]),
    ("Pacific/Fakaofo", &["tkt"]),
    ("Pacific/Kiritimati", &["lint"]),
    ("Pacific/Kosrae", &["kost"]),
    ("Pacific/Niue", &["nut"]),
    ("Pacific/Rarotonga", &["ckt"]),
];

pub(super) fn fixed_minutes(abbreviation: &str) -> Option<i64> {
    let found = FIXED.iter().find(|(_, standard, summer)| {
        standard.contains(&abbreviation) || summer.contains(&abbreviation)
    });
    found.map(|(minutes, ..)| *minutes)
}

pub(super) fn followed_zone(abbreviation: &str) -> Option<&'static str> {
    FOLLOWED.iter().find(|(_, names)| names.contains(&abbreviation)).map(|(zone, _)| *zone)
}
