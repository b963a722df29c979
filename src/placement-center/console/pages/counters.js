// Counters that processes share, and barriers at which they have met.

import { get, path, post, query } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { beginning, filter, number } from '../form.js';
import { paged, pager } from '../pager.js';
import { link, section } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count } from '../words.js';

/** Services that are looked through for barriers. */
const SERVICES = 1_000;

export default {
    title: 'Counters and barriers',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { prefix } = visit.values;
        const [{ counters, next }, { services }] = await Promise.all([
            paged(visit, `${visit.cluster}/counters`, { prefix }),
            visit.get(`${visit.cluster}/services?limit=${SERVICES}`),
        ]);
        return { counters, next, barriers: services.filter(({ gathered }) => gathered !== null) };
    },

    view({ counters, next, barriers }, visit) {
        const fresh = acting(visit)('New counter', counting(visit), counted, { kind: 'primary' });
        return [
            section('Counters', fresh, filter(beginning(visit)), counterTable(counters, visit), pager(visit, next)),
            section('Barriers', null, barrierTable(barriers)),
        ];
    },
};

function counterTable(counters, visit) {
    return table({
        label: 'Counters',
        small: true,
        rows: counters,
        key: ({ name }) => name,
        none: visit.values.prefix ? 'Nothing matches this prefix.' : 'No counters.',
        columns: [
            { name: 'Counter', cell: ({ name }) => h('b', null, name) },
            { name: 'Value', align: 'number', cell: ({ value }) => count(value) },
            { name: '', align: 'tools', cell: ({ name }) => acting(visit)('Add', counting(visit, name), counted) },
        ],
    });
}

function counted({ value }) {
    return `The counter is now ${count(value)}.`;
}

/** Adds to a counter. One that nobody has added to is at 0, so this is how one begins. */
function counting(visit, name) {
    // More would be rounded on the way.
    const range = { min: Number.MIN_SAFE_INTEGER, max: Number.MAX_SAFE_INTEGER };
    const add = number('add', 'Add', 1, { ...range, hint: 'May be negative' });
    return {
        title: name ? `Add to ${name}` : 'New counter',
        text: 'Processes see the new value at once.',
        fields: name ? [add] : [{ name: 'counter', label: 'Name', required: true }, add],
        confirm: 'Add',
        review: name ? null : ({ counter }) => refuseExisting(counter, visit),
        run: ({ counter = name, add: more }) =>
            post(`${visit.cluster}${path`/counters/${counter}`}`, { add: Number(more) }),
    };
}

async function refuseExisting(name, visit) {
    // A name sorts before all others that begin with it.
    const { counters } = await get(`${visit.cluster}/counters${query({ prefix: name, limit: 1 })}`);
    if (counters[0]?.name !== name) return {};
    throw new Error(`${name} exists, with the value ${count(counters[0].value)}. Use Add in its row instead.`);
}

function barrierTable(barriers) {
    return table({
        label: 'Barriers',
        small: true,
        rows: barriers,
        key: ({ name }) => name,
        none: 'No completed barriers. Incomplete ones are listed under services.',
        columns: [
            { name: 'Barrier', cell: ({ name }) => link(name, to('services', { service: name })) },
            { name: 'Completed at revision', align: 'number', cell: ({ gathered }) => count(gathered) },
            { name: 'Instances', align: 'number', cell: ({ instances }) => count(instances) },
        ],
    });
}
