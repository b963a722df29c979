// @ts-check
// The samples behind the charts: the server's last hour, followed by those that this tab has taken.

import { get } from './api.js';
import * as pulse from './pulse.js';

/**
 * @typedef {{ node_id: number }} Status
 * @typedef {{ time: number, members: { member: { id: number }, status: Status | null }[] }} Sample
 * @typedef {Record<string, { shards: number, writable: number }>} Health
 * @typedef {{ age_ms: number, members: Status[], peak_permille: Record<string, number>, health: Health }} ServerSample
 * @typedef {{ traffic: Record<string, { bytes_in: number, bytes_out: number }> }} Traffic
 * @typedef {{ samples: (ServerSample & Traffic)[] }} Recorded
 */

/** The server's interval between samples. */
const REFRESH_MS = 15_000;
/** Rates over a shorter interval would be noise. */
const INTERVAL_MIN_MS = 1_000;

/** @type {(Sample & Traffic & { peaks: Record<string, number>, health: Health })[]} */
let recorded = [];
let loadedAt = -Infinity;

/**
 * Loads the server's samples unless they are recent. On failure the charts go on with what they have.
 * @returns {Promise<void>}
 */
export async function refresh() {
    if (performance.now() - loadedAt < REFRESH_MS) return;
    const history = /** @type {Recorded | null} */ (await get('/v1/status/history').catch(() => null));
    if (!history) return;
    loadedAt = performance.now();
    recorded = history.samples.map(({ age_ms: age, members, peak_permille: peaks, health, traffic }) => ({
        time: loadedAt - age,
        peaks,
        health,
        traffic,
        members: members.map((status) => ({ member: { id: status.node_id }, status })),
    }));
}

/**
 * All samples, oldest first. A hidden tab takes none, so the server's also fill the gaps between the tab's own.
 * @returns {Sample[]}
 */
export function samples() {
    /** @type {Sample[]} */
    const live = pulse.samples;
    const start = recorded[0]?.time ?? -Infinity;
    const apart = recorded.filter(({ time }) => live.every((own) => Math.abs(own.time - time) >= INTERVAL_MIN_MS));
    const retained = live.filter(({ time }) => time >= start);
    return [...apart, ...retained].sort((one, other) => one.time - other.time);
}

/**
 * A cluster's highest utilization in each of the server's samples, in thousandths; null where it is unknown.
 * @param {string} cluster `kind:name`, or only the name
 * @returns {{ times: number[], values: (number | null)[] }}
 */
export function peakLoad(cluster) {
    const isMeant = (/** @type {[string, number]} */ [name]) => `:${name}`.endsWith(`:${cluster}`);
    return {
        times: recorded.map(({ time }) => time),
        values: recorded.map(({ peaks }) => Object.entries(peaks).find(isMeant)?.[1] ?? null),
    };
}

/**
 * The shards of all clusters at a time, by the server's last sample before it; null if that has no cluster.
 * @param {number} time
 * @param {'shards' | 'writable'} field
 * @returns {number | null}
 */
export function fleetShards(time, field) {
    const clusters = Object.values(recorded.filter((sample) => sample.time <= time).at(-1)?.health ?? {});
    return clusters.length > 0 ? clusters.reduce((sum, cluster) => sum + cluster[field], 0) : null;
}

/**
 * Like `fleetShards`, for the bytes per second of all brokers that report them.
 * @param {number} time
 * @param {'bytes_in' | 'bytes_out'} field
 * @returns {number | null}
 */
export function fleetTraffic(time, field) {
    const clusters = Object.values(recorded.filter((sample) => sample.time <= time).at(-1)?.traffic ?? {});
    return clusters.length > 0 ? clusters.reduce((sum, cluster) => sum + cluster[field], 0) : null;
}
