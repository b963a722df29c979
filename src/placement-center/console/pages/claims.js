// Names, locks and elections: what one process has at a time, and who waits for it. They are the same thing for
// different ends, and each has a page.

import { change, path } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { beginning, filter } from '../form.js';
import { owner } from '../links.js';
import { paged, pager } from '../pager.js';
import { facts } from '../parts.js';
import { table } from '../table.js';
import { clock, count } from '../words.js';

const KINDS = {
    names: { title: 'Names', holder: 'Owner', none: 'No registered names.' },
    locks: { title: 'Locks', holder: 'Holder', none: 'No locks.' },
    elections: { title: 'Elections', holder: 'Leader', none: 'No elections.' },
};

export default Object.fromEntries(Object.keys(KINDS).map((kind) => [kind, page(kind)]));

function page(kind) {
    return {
        title: KINDS[kind].title,
        ofBrokers: true,
        every: 2_000,

        async load(visit) {
            const { name, prefix } = visit.values;
            const [{ [kind]: claims, next }, chosen] = await Promise.all([
                paged(visit, `${visit.cluster}/${kind}`, { prefix }),
                name && visit.look(`${visit.cluster}/${kind}${path`/${name}`}`),
            ]);
            return { claims, next, chosen };
        },

        view({ claims, next, chosen }, visit) {
            return [
                filter(beginning(visit)),
                chosen && about(chosen, kind, visit),
                list(claims, kind, visit),
                pager(visit, next),
            ];
        },
    };
}

function list(claims, kind, visit) {
    const { prefix, name: chosen } = visit.values;
    return table({
        label: KINDS[kind].title,
        rows: claims,
        key: ({ name }) => name,
        none: prefix ? 'Nothing matches this prefix.' : KINDS[kind].none,
        chosen: ({ name }) => name === chosen,
        columns: [
            { name: 'Name', cell: ({ name }) => choose(visit, 'name', name) },
            { name: KINDS[kind].holder, cell: ({ holder }) => holding(holder) },
            { name: 'Value', cell: ({ holder }) => holder.value },
            { name: 'Waiting', align: 'number', cell: ({ waiting }) => count(waiting.length) },
            { name: '', align: 'tools', cell: (claim) => takeAway(claim, kind, visit) },
        ],
    });
}

/** Threads that share an owner are told apart by an id of their own. */
function holding(holder) {
    const process = holder.identity && h('small', { class: 'below' }, processOf(holder.identity));
    return [owner(holder.owner), holder.id && h('small', null, ` ${holder.id}`), process];
}

function processOf({ address, process_id: id, started_ms: started }) {
    return [address, id && `process ${id}`, started && `started ${clock(started)}`].filter(Boolean).join(', ');
}

function about(told, kind, visit) {
    return detail(visit, {
        name: 'name',
        title: visit.values.name,
        told,
        tools: (claim) => takeAway(claim, kind, visit),
        view: ({ holder, token, until_ms: until, waiting }) => [
            facts([
                [KINDS[kind].holder, holding(holder)],
                holder.value && ['Value', holder.value],
                ['Fencing token', String(token)],
                ['Expires', until ? clock(until) : 'with its owner'],
            ]),
            waiting.length > 0 && queue(waiting),
        ],
    });
}

function queue(waiting) {
    return table({
        label: 'Queue',
        small: true,
        rows: waiting.map((holder, place) => ({ ...holder, place: place + 1 })),
        key: ({ place }) => place,
        columns: [
            { name: 'Position', align: 'number', cell: ({ place }) => place },
            { name: 'Waiter', cell: holding },
            { name: 'Value', cell: ({ value }) => value },
        ],
    });
}

function takeAway({ name, holder, token, waiting }, kind, visit) {
    const heir = waiting.length > 0 ? 'The next waiter acquires it immediately.' : 'It becomes free.';
    const question = {
        title: `Force release of ${name}?`,
        text: [
            h('p', null, `${KINDS[kind].holder}: `, holding(holder)),
            heir,
            'The current holder may keep working until it notices. Only the fencing token prevents that.',
        ],
        confirm: 'Force release',
        danger: true,
        // From whom it is seen with, and not from the next who has got it meanwhile.
        run: () =>
            change('DELETE', `${visit.cluster}/${kind}${path`/${name}`}`, undefined, { 'if-match': `"${token}"` }),
        // What nobody has is not there any more.
        goOn: () => visit.set(name === visit.values.name && waiting.length === 0 ? { name: undefined } : {}),
    };
    return acting(visit)('Release', question, `${name} was released.`, { kind: 'danger' });
}
