// @ts-check
// The console's words for the API's: a group is a topic, and a shard is a partition.

/** @type {Record<string, string>} */
const TERMS = { shard: 'partition', Shard: 'Partition', group: 'topic', Group: 'Topic' };
/** Commands, quoted names, and the other kinds of groups. */
const VERBATIM = /`[^`]*`|"[^"]*"|placement-ctl \S+|(?:[Cc]onsumer|[Aa]ssignment) groups?(?: [\w.-]+)?/;
/** A word that is no part of a name, a path or a flag. The word after "group" may be the name of one. */
const TERM = /(?<![\w/:.=-])([Ss]hard|[Gg]roup)(s?)(?![\w/=-]|[.:]\w)((?<=roup) [\w.-]+)?/;
const PATTERN = new RegExp(`${VERBATIM.source}|${TERM.source}`, 'g');

/** How the server's JSON parser refuses a number. */
const NUMBER_REFUSED = /^the body is not the expected JSON: .*?`([^`]*)`, expected ([iu])(\d+)\b.*/;

/**
 * Words the refusal of a number that does not fit its field without the name of a type; null for any other message.
 * @param {string} message
 * @returns {string | null}
 */
export function numberRefusal(message) {
    const [, number, sign, bits] = NUMBER_REFUSED.exec(message) ?? [];
    if (!number) return null;
    const end = 2n ** BigInt(Number(bits) - Number(sign === 'i'));
    const [least, most] = [sign === 'i' ? -end : 0n, end - 1n].map((limit) => limit.toLocaleString('en'));
    return `${Number(number).toLocaleString('en')} is not a whole number from ${least} to ${most}.`;
}

/**
 * Turns "2 shards of group orders" into "2 partitions of topic orders".
 * @param {string} text A sentence of the server.
 * @returns {string}
 */
export function withTerms(text) {
    return text.replace(PATTERN, (found, term, plural, name = '') => (term ? TERMS[term] + plural + name : found));
}
