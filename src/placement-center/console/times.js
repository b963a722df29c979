// @ts-check
// Reads points in time as the console shows them, in the browser's zone, and in the spellings of placement-ctl that are
// neither ambiguous nor rare.

import { clock as shown } from './words.js';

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
const TIME_OF_DAY = /^\d\d:\d\d(:\d\d)?$/;

export const TIME_HINT = `Such as -2h, 08:00 or 2027-01-31 08:00. Without a zone, it is in ${zoneName()}.`;

/**
 * The zone in which the console shows and reads times, with its offset at `time`: Asia/Shanghai (UTC+08:00).
 * @param {number} [time]
 * @returns {string}
 */
export function zoneName(time = Date.now()) {
    const format = new Intl.DateTimeFormat('en', { timeZoneName: 'longOffset' });
    const name = format.resolvedOptions().timeZone;
    const offset = format.formatToParts(time).find(({ type }) => type === 'timeZoneName')?.value ?? '';
    return name === 'UTC' ? name : `${name} (${offset.replace('GMT', 'UTC')})`;
}

/**
 * The Unix time in milliseconds, which is not after `now`. Throws an error that says what to write instead.
 * @param {string} input
 * @param {number} now
 * @returns {number}
 */
export function readTime(input, now) {
    const text = input.trim();
    if (text.toLowerCase() === 'now') return now;
    const dated = TIME_OF_DAY.test(text) ? `${localTime(now).slice(0, 'YYYY-MM-DD'.length)} ${text}` : text;
    const time = AGO.test(text) ? now - duration(text) : absolute(dated.toUpperCase());
    if (Number.isNaN(time)) throw new Error(`“${text}” is not a time. Write one such as -2h or 2027-01-31T08:00Z.`);
    if (time < 0) throw new Error(`“${text}” is before 1970.`);
    if (time > now) throw new Error(`“${text}” is in the future. It is now ${shown(now)} in ${zoneName(now)}.`);
    return time;
}

/**
 * @param {number} time
 * @returns {string} The date and the time of day in the browser's zone, as in ISO 8601.
 */
function localTime(time) {
    return new Date(time - new Date(time).getTimezoneOffset() * 60_000).toJSON();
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
    const [, date, clock = '00:00', seconds = ':00', zone = ''] = DATE.exec(text) ?? [];
    // Browsers read 30 February as a day in March, and 24:00 as the next day.
    const exists = new Date(`${date}T${clock}Z`).toJSON()?.startsWith(`${date}T${clock}`);
    const offset = zone.replace(' UTC', 'Z').replace(/(\d\d)(\d\d)/, '$1:$2');
    // Of a local time that occurs twice, this is the earlier one, so that no record is skipped.
    const time = exists ? Date.parse(`${date}T${clock}${seconds}${offset}`) : NaN;
    if (exists && !zone && !Number.isNaN(time) && !localTime(time).startsWith(`${date}T${clock}`)) {
        throw new Error(`The clocks skipped “${text}” in ${zoneName(time)}. Write a time before or after that.`);
    }
    return time;
}
