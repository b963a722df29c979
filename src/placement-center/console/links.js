// What is shown on a page of its own, by its name.

import { aliasOf } from './names.js';
import { link } from './parts.js';
import { to } from './visit.js';

export function broker(node) {
    return link(aliasOf(node) ?? `Broker ${node}`, to('brokers', { node }));
}

export function shard(name) {
    return link(name, to('shards', { shard: name }));
}

export function topic(name) {
    return link(name, to('groups', { group: name }));
}

function lease(id) {
    return link(`Lease ${id}`, to('leases', { lease: id }));
}

/** What something lives with: a broker, a lease, or nothing. */
export function owner(given) {
    if (!given) return 'nothing';
    return given.lease === undefined ? broker(given.node) : lease(given.lease);
}
