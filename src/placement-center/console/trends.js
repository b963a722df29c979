// How the center did in the last hour, as charts.

import { chart } from './chart.js';
import * as history from './history.js';
import * as pulse from './pulse.js';
import { bytes, count, milliseconds, span } from './words.js';

/** The newest committed entry that any member knows of. */
export function committed(members) {
    return Math.max(0, ...members.map(({ status }) => status?.committed_index ?? 0));
}

/** The charts of the brokers and of the center. `kept` remembers which moment is looked at, `draw` shows them anew. */
export function trends(kept, draw) {
    const samples = history.samples();
    const at = samples[kept.at] ? kept.at : null;
    const look = (index) => {
        kept.at = index;
        draw();
    };
    const age = samples.length > 1 ? samples.at(-1).time - samples[at ?? 0].time : 0;
    const common = { at, look, times: samples.map(({ time }) => time), span: age > 0 && `${span(age)} ago` };
    const fleet = Object.entries({ all: 'shards', writable: 'writable' }).map(([name, field]) => {
        const values = samples.map(({ time }) => history.fleetShards(time, field));
        return { name, values, isStale: values.at(-1) === null };
    });
    const traffic = Object.entries({ in: 'bytes_in', out: 'bytes_out' }).map(([name, field]) => {
        const values = samples.map(({ time }) => history.fleetTraffic(time, field));
        return { name, values, isStale: values.at(-1) === null };
    });
    const brokers = [
        traffic[0].values.some((value) => value !== null) &&
            chart({
                ...common,
                title: 'Broker traffic, with replication',
                hint: 'Bytes per second that the brokers receive and send',
                lines: traffic,
                format: (value) => (value === null ? '–' : `${bytes(Math.round(value))}/s`),
                least: 1_024,
            }),
        fleet[0].values.some((value) => value > 0) &&
            chart({
                ...common,
                title: 'Writable partitions',
                hint: 'Partitions of all broker clusters that accept writes',
                lines: fleet,
                format: count,
                least: 1,
            }),
    ];
    const center = [
        chart({
            ...common,
            title: 'Center writes per second',
            hint: 'Entries committed to the center’s own log. Records go to the brokers, and are not counted',
            lines: [{ name: 'metadata', values: samples.map((sample, index) => writes(sample, samples[index - 1])) }],
            format: (value) => (value === null ? '–' : count(Math.round(value))),
            least: 10,
        }),
        chart({
            ...common,
            title: 'Log sync',
            hint: 'Average time to sync log entries to disk',
            lines: lines(samples, syncTime),
            format: milliseconds,
            least: 1,
        }),
        chart({
            ...common,
            title: 'Apply lag',
            hint: 'Committed entries that a member has not applied yet',
            lines: lines(samples, (now, _, sample) => Math.max(committed(sample.members) - now.applied_index, 0)),
            format: count,
            least: 10,
        }),
        chart({
            ...common,
            title: 'Watch lag',
            hint: 'Revisions not yet delivered to a member’s slowest watcher',
            lines: lines(samples, (now) => now.figures?.watch_lag ?? null),
            format: count,
            least: 10,
        }),
    ];
    return { brokers: brokers.filter(Boolean), center, hasTraffic: Boolean(brokers[0]) };
}

/** A line for each member; `read` makes a value from its status now and before. */
function lines(samples, read) {
    const members = pulse.newest()?.members ?? [];
    return members.map(({ member }) => {
        const status = (sample) => sample?.members.find((other) => other.member.id === member.id)?.status;
        const value = (sample, index) => {
            const now = status(sample);
            return now ? read(now, status(samples[index - 1]), sample) : null;
        };
        return { name: pulse.called(member), values: samples.map(value), isStale: !status(samples.at(-1)) };
    });
}

function writes(sample, before) {
    if (!before) return null;
    const written = committed(sample.members) - committed(before.members);
    return Math.max(written, 0) / ((sample.time - before.time) / 1_000);
}

/** Milliseconds of a sync on average, while there were any. */
function syncTime({ figures: now }, before) {
    const earlier = before?.figures;
    if (!now || !earlier || now.syncs <= earlier.syncs) return null;
    return (now.sync_micros - earlier.sync_micros) / (now.syncs - earlier.syncs) / 1_000;
}
