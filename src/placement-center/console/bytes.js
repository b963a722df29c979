// Keys and values are bytes, most of them text. How they are written in addresses and for people.

import { segment } from './api.js';

/** Marks a key in an address of the console that is no text. */
const BINARY = 'base64:';

/** Bytes in a row of a dump. */
const ROW = 16;

export function raw(base64) {
    return Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
}

function hex(number, digits = 2) {
    return number.toString(16).padStart(digits, '0');
}

/** The name of a key in an address of the console: its text, or its bytes where it is none. */
export function name({ key, key_base64: base64 }) {
    return key !== undefined && !key.startsWith(BINARY) ? key : BINARY + base64;
}

/** The same for a key that a user has typed. */
export function nameOfText(key) {
    return name({ key, key_base64: btoa(String.fromCharCode(...new TextEncoder().encode(key))) });
}

/** A key of that name in a path of the HTTP API. */
export function escaped(named) {
    if (!named.startsWith(BINARY)) return segment(named);
    return Array.from(raw(named.slice(BINARY.length)), (byte) => `%${hex(byte)}`).join('');
}

/** A key for people: what cannot be seen is written as an escape. */
export function legible({ key, key_base64: base64 }) {
    const hidden = (letter) => `\\u{${hex(letter.codePointAt(0), 1)}}`;
    // A browser shows a space only if it stands alone between other characters.
    if (key !== undefined) return key.replace(/(?! )[\p{C}\p{Z}]|(?<![^ ]) | (?![^ ])/gu, hidden);
    const seen = (byte) => (byte > 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${hex(byte)}`);
    return Array.from(raw(base64), seen).join('');
}

/** Objects and lists of JSON in lines, each name and number as it was written; any other text as it is. */
export function indented(text) {
    if (!/^\s*[[{]/.test(text)) return text;
    try {
        JSON.parse(text);
    } catch {
        return text;
    }
    const parts = text.match(/"(?:[^"\\]+|\\.)*"|[^\s"{}[\],:]+|[{}[\],:]/g);
    let depth = 0;
    const line = (change) => {
        depth += change;
        return `\n${'  '.repeat(depth)}`;
    };
    const written = (part, at) => {
        if ('{['.includes(part)) return '}]'.includes(parts[at + 1]) ? part : part + line(1);
        if ('}]'.includes(part)) return '{['.includes(parts[at - 1]) ? part : line(-1) + part;
        if (part === ',') return part + line(0);
        return part === ':' ? ': ' : part;
    };
    return parts.map(written).join('');
}

/** Bytes that are no text, in rows with their position. */
export function dump(bytes) {
    const seen = (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '·');
    const rows = [];
    for (let at = 0; at < bytes.length; at += ROW) {
        const row = Array.from(bytes.slice(at, at + ROW));
        const digits = row.map((byte) => hex(byte)).join(' ');
        rows.push(`${hex(at, 6)}  ${digits.padEnd(3 * ROW)} ${row.map(seen).join('')}`);
    }
    return rows.join('\n');
}
