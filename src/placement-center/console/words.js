// How figures and times are written: the same everywhere, and short.

const NUMBER = new Intl.NumberFormat('en');
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
const LISTED = 8;
const SPANS = [
    ['d', 86_400],
    ['h', 3_600],
    ['min', 60],
    ['s', 1],
];

/** 12,345 */
export function count(value) {
    return value === null || value === undefined ? '–' : NUMBER.format(value);
}

/** A quotient for a field: 0.17, and not 0.16666666666666666. */
export function rounded(value) {
    return Number(value < 1 ? value.toPrecision(2) : value.toFixed(2));
}

/** One thing, several things. */
export function plural(value, one, many = `${one}s`) {
    return `${count(value)} ${value === 1 ? one : many}`;
}

/** 1.5 MiB */
export function bytes(value) {
    if (value === null || value === undefined) return '–';
    let unit = 0;
    while (value >= 1024 && unit < UNITS.length - 1) {
        value /= 1024;
        unit += 1;
    }
    return `${value.toFixed(unit === 0 || value >= 100 ? 0 : 1)} ${UNITS[unit]}`;
}

/** A time between, of two units at most: 3 h 12 min. */
export function span(ms) {
    if (ms === null || ms === undefined) return '–';
    if (ms < 1_000) return `${Math.round(ms)} ms`;
    let seconds = Math.round(ms / 1_000);
    const first = SPANS.findIndex(([, length]) => seconds >= length);
    const parts = SPANS.slice(first, first + 2).map(([unit, length]) => {
        const whole = Math.floor(seconds / length);
        seconds -= whole * length;
        return whole > 0 ? `${whole} ${unit}` : '';
    });
    return parts.filter(Boolean).join(' ');
}

/** Milliseconds with as many digits as they deserve. */
export function milliseconds(value) {
    if (value === null || value === undefined || Number.isNaN(value)) return '–';
    return `${value.toFixed(value < 10 ? 2 : value < 100 ? 1 : 0)} ms`;
}

/** The time of day, with the day if it is another one. */
export function clock(ms) {
    const time = new Date(ms);
    const day = time.toDateString() === new Date().toDateString() ? '' : `${date(time)} `;
    return day + time.toLocaleTimeString('en-GB');
}

function date(time) {
    return [time.getFullYear(), time.getMonth() + 1, time.getDate()]
        .map((part) => String(part).padStart(2, '0'))
        .join('-');
}

/** under_replicated: under replicated */
export function plain(word) {
    return String(word ?? '').replaceAll('_', ' ');
}

/** 1, 2, and 3; of a long list, only the beginning. `type` may be `disjunction`. */
export function listed(items, type = 'conjunction') {
    const more = items.length - LISTED;
    const named = more > 1 ? [...items.slice(0, LISTED), `${count(more)} more`] : items;
    return new Intl.ListFormat('en', { type }).format(named.map(String));
}
