// @ts-check
// The names of brokers, for the pages and the server's texts that have only their ids.

import { getLastKnown, path } from './api.js';
import { withTerms } from './terms.js';

const MAX_AGE_MS = 15_000;
/** A command between backticks, which needs its ids, or a list of brokers. */
const MENTION = /`[^`]*`|\b[Bb]rokers? \d+(?:(?:, and |, or |, | and | or )\d+\b(?! more))*/g;

/** @type {Map<string, Map<number, string>>} */
const aliases = new Map();
/** @type {Map<string, { time: number, done: Promise<void> }>} */
const requests = new Map();
let selected = '';

/**
 * Loads a cluster's names unless they are recent. It never fails, because ids will do.
 * @param {string} cluster
 * @returns {Promise<void>}
 */
export async function loadNames(cluster) {
    const time = performance.now();
    if (time - (requests.get(cluster)?.time ?? -Infinity) > MAX_AGE_MS) {
        const done = fetchNames(cluster).catch(() => void requests.delete(cluster));
        requests.set(cluster, { time, done });
    }
    await requests.get(cluster)?.done;
}

/** @param {string} cluster */
async function fetchNames(cluster) {
    const response = await getLastKnown(path`/v1/clusters/${cluster}/nodes`);
    const { nodes } = /** @type {{ nodes: { id: number, alias: string }[] }} */ (response);
    learnNames(cluster, nodes);
}

/**
 * Records the names of all brokers of a cluster. Brokers that share an alias, as the workers of one host do, get their
 * ids appended.
 * @param {string} cluster
 * @param {{ id: number, alias: string }[]} nodes
 */
export function learnNames(cluster, nodes) {
    const byAlias = Map.groupBy(nodes, ({ alias }) => alias);
    const isShared = (/** @type {string} */ alias) => alias && byAlias.get(alias)?.length !== 1;
    aliases.set(cluster, new Map(nodes.map(({ id, alias }) => [id, isShared(alias) ? `${alias} #${id}` : alias])));
}

/**
 * Sets the cluster that is meant where none is given.
 * @param {string} cluster
 */
export function selectNames(cluster) {
    selected = cluster;
}

/**
 * @param {number} node
 * @param {string} [cluster]
 * @returns {string | undefined}
 */
export function aliasOf(node, cluster = selected) {
    return aliases.get(cluster)?.get(node) || undefined;
}

/**
 * Turns "broker 2000005 leads" into "broker cache-1 leads", and the API's words into the console's.
 * @param {string} text
 * @param {string} [cluster]
 * @returns {string}
 */
export function withNames(text, cluster) {
    return withTerms(text).replace(MENTION, (mention) =>
        mention.startsWith('`') ? mention : mention.replace(/\d+/g, (id) => aliasOf(Number(id), cluster) ?? id),
    );
}
