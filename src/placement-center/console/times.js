// @ts-check
// Reads points in time as placement-ctl does. Of its spellings, the ambiguous and the rare ones are refused.

const DAY_MS = 86_400_000;
/** @type {[RegExp, number][]} */
const UNITS = [
    [/^(ms|msec)$/, 1],
    [/^(s|secs?|seconds?)$/, 1_000],
    [/^(m|mins?|minutes?)$/, 60_000],
    [/^(h|hrs?|hours?)$/, 3_600_000],
    [/^(d|days?)$/, DAY_MS],
    [/^(w|weeks?)$/, 7 * DAY_MS],
    [/^months?$/, 2_630_016_000],
    [/^(y|years?)$/, 365.25 * DAY_MS],
];
const AGO = /^-(\s*\d+\s*[a-z]+)+$/i;
const DATE = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?)?(Z| UTC|[+-]\d\d:?\d\d)?$/;

export const TIME_HINT = 'Such as -2h, 2027-01-31 or 2027-01-31T08:00+08:00. Without a zone, it is in UTC.';

/**
 * The Unix time in milliseconds. Throws an error that says what to write instead.
 * @param {string} input
 * @param {number} now
 * @returns {number}
 */
export function readTime(input, now) {
    const text = input.trim();
    if (text.toLowerCase() === 'now') return now;
    const time = AGO.test(text) ? now - duration(text) : absolute(text.toUpperCase());
    if (Number.isNaN(time)) throw new Error(`“${text}” is not a time. Write one such as -2h or 2027-01-31T08:00Z.`);
    if (time < 0) throw new Error(`“${text}” is before 1970.`);
    return time;
}

/**
 * @param {string} text
 * @returns {number} NaN for an unknown unit.
 */
function duration(text) {
    const parts = [...text.matchAll(/(\d+)\s*([a-z]+)/gi)].map(([, amount, unit]) => {
        if (unit === 'M') throw new Error(`The M in “${text}” is ambiguous. Write “min” or “months”.`);
        return Number(amount) * (UNITS.find(([spelling]) => spelling.test(unit.toLowerCase()))?.[1] ?? NaN);
    });
    return parts.reduce((sum, part) => sum + part, 0);
}

/**
 * @param {string} text
 * @returns {number} NaN unless it is a date.
 */
function absolute(text) {
    const [, date, clock = '00:00', seconds = ':00', zone = 'Z'] = DATE.exec(text) ?? [];
    // Browsers read 30 February as a day in March, and 24:00 as the next day.
    const exists = new Date(`${date}T${clock}Z`).toJSON()?.startsWith(`${date}T${clock}`);
    const offset = zone.replace(' UTC', 'Z').replace(/(\d\d)(\d\d)/, '$1:$2');
    return exists ? Date.parse(`${date}T${clock}${seconds}${offset}`) : NaN;
}
