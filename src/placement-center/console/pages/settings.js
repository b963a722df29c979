// What the brokers of a cluster are told to go by, and how much may move among them at once.

import { change, get, query } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { choice, editing, filter, number } from '../form.js';
import { broker } from '../links.js';
import { facts, mark, notice, prose, section } from '../parts.js';
import { table } from '../table.js';
import { withTerms } from '../terms.js';
import { count, plural, rounded, span } from '../words.js';
import { previewChange, sameTopic } from './safeguards.js';

const MINUTE_MS = 60_000;
const REPLACED_AT_ONCE = 'a broker’s replicas are replaced as soon as it is down, even for a restart';

export default {
    title: 'Settings',
    ofBrokers: true,
    every: 3_000,

    async load(visit) {
        const path = `${visit.cluster}/config${query({ node: visit.values.node })}`;
        const [{ limits }, nodes, config] = await Promise.all([
            visit.get(visit.cluster),
            visit.brokers(),
            visit.get(path),
        ]);
        return { limits, nodes, config: { ...config, path } };
    },

    view({ limits, nodes, config }, visit) {
        const { node = '' } = visit.values;
        const act = acting(visit);
        const whom = [['', 'all brokers'], ...nodes.map(({ id, alias }) => [String(id), `broker ${alias || id} only`])];
        return [
            section(
                'Broker settings',
                act('New setting', setting(config), told, { kind: 'primary' }),
                filter(choice('Scope', whom, node, (value) => visit.set({ node: value }))),
                settingTable(config, visit),
                config.version > 0 && inForce(config),
            ),
            section('Move limits', act('Edit', limiting(limits, visit), 'The limits were changed.'), [
                limitFacts(limits),
            ]),
        ];
    },
};

/** The settings of the group at the URL `path`. */
export function groupSettings(group, path, visit) {
    const { settings: values = {}, settings_version: version = 0, setting_warnings: warnings = [] } = group;
    const config = { values, version, path, isGroup: true, check: sameTopic(path, group) };
    return section(
        'Settings',
        acting(visit)('New setting', setting(config), told),
        warnings.map((text) => notice('warn', h('p', null, prose(`Warning: ${withTerms(text)}`)))),
        settingTable(config, visit),
    );
}

function told({ version, skipped }) {
    if (skipped) return `Skipped ${skipped.join(', ')}: only the center records it.`;
    return version ? `Saved as version ${count(version)}.` : 'Saved.';
}

function settingTable(config, visit) {
    const act = acting(visit);
    const scope = config.isGroup ? 'topic' : 'broker';
    const removal = (name) => ({
        title: `Remove ${name}?`,
        text: visit.values.node
            ? 'The broker falls back to the cluster-wide value.'
            : 'The brokers fall back to their built-in default.',
        confirm: 'Remove setting',
        danger: true,
        check: config.check,
        run: () => tell(config, { [name]: null }),
    });
    return table({
        label: 'Settings',
        rows: Object.entries(config.values),
        key: ([name]) => name,
        none: visit.values.node ? 'No overrides for this broker.' : `No ${scope} settings.`,
        columns: [
            { name: 'Setting', cell: ([name]) => h('b', null, name) },
            { name: 'Value', cell: ([, value]) => h('code', null, value) },
            {
                name: '',
                align: 'tools',
                cell: ([name, value]) => [
                    act('Edit', setting(config, name, value), told, editing(value)),
                    act('Remove', removal(name), told, { kind: 'danger' }),
                ],
            },
        ],
    });
}

/** Who has put it into force, as far as the brokers that run say so. */
function inForce({ version, in_force: done, pending }) {
    const all = pending.length === 0;
    return h(
        'p',
        { class: 'summary' },
        `Version ${count(version)} is applied on ${plural(done.length, 'broker')}. `,
        !all && [mark('pending', 'warn'), ' ', pending.map((node) => [broker(node), ' '])],
    );
}

/** Nothing changes if somebody else has changed the settings meanwhile. */
function tell({ version, path, isGroup }, values) {
    if (isGroup) return change('PATCH', path, { settings: values, expected_settings_version: version });
    return change('PATCH', path, { values, expected_version: version });
}

async function reloaded(config) {
    const current = await get(config.path);
    if (!config.isGroup) return { ...config, values: current.values, version: current.version };
    return { ...config, values: current.settings ?? {}, version: current.settings_version ?? 0 };
}

function conflict(name, value) {
    const error = new Error(`The setting ${name} was ${value === undefined ? 'removed' : 'changed'} in the meantime.`);
    error.hint = 'Your draft is kept above. Save again to store it all the same.';
    if (value !== undefined) error.details = [h('b', null, 'The value now'), h('pre', { tabindex: 0 }, value)];
    return error;
}

function setting(config, name, value = '') {
    /** The settings that a change expects. After a conflict, they are the newer ones. */
    let base = config;
    const field = { name: 'value', label: 'Value', lines: 3, value };
    return {
        title: name ?? 'New setting',
        text: 'The brokers define which settings exist and what they do.',
        fields: name ? [field] : [{ name: 'setting', label: 'Name', required: true }, field],
        confirm: 'Save',
        check: config.check,
        review: ({ setting: named = name, value: next }) => {
            if (!name && Object.hasOwn(config.values, named)) throw new Error(`${named} exists. Edit it instead.`);
            return config.isGroup ? previewChange(config.path, { settings: { [named]: next } }) : {};
        },
        run: async ({ setting: named = name, value: next }) => {
            try {
                return await tell(base, { [named]: next });
            } catch (error) {
                if (error.code !== 'stale_epoch') throw error;
                const seen = base.values[named];
                base = await reloaded(config);
                if (base.values[named] === seen) return tell(base, { [named]: next });
                throw conflict(named, base.values[named]);
            }
        },
    };
}

function limitFacts(limits) {
    return facts([
        ['Incoming moves per broker', count(limits.node_in)],
        ['Outgoing moves per broker', count(limits.node_out)],
        ['Incoming moves per rack', count(limits.rack_in)],
        ['Moves per cluster', count(limits.cluster)],
        ['Replace lost replicas after', span(limits.replace_after_ms)],
        ['Move timeout', span(limits.operator_timeout_ms)],
    ]);
}

function limiting(limits, visit) {
    return {
        title: 'Move limits',
        text: 'Limits on concurrent moves. Higher is faster, but leaves less disk and network for clients.',
        fields: [
            number('node_in', 'Incoming moves per broker', limits.node_in),
            number('node_out', 'Outgoing moves per broker', limits.node_out),
            number('rack_in', 'Incoming moves per rack', limits.rack_in),
            number('cluster', 'Moves per cluster', limits.cluster),
            number('replace', 'Replace lost replicas after (minutes)', rounded(limits.replace_after_ms / MINUTE_MS), {
                step: 'any',
                min: 0,
            }),
            number('patience', 'Move timeout (minutes)', rounded(limits.operator_timeout_ms / MINUTE_MS), {
                step: 'any',
                min: 0,
            }),
        ],
        confirm: 'Save',
        review: (_, { replace }) => ({ harms: Number(replace) === 0 ? [REPLACED_AT_ONCE] : [] }),
        run: async (_, { replace, patience, ...counts }) => {
            const given = Object.entries(counts).map(([name, value]) => [name, Number(value)]);
            if (given.length === 0 && !replace && !patience) return undefined;
            return change('PATCH', `${visit.cluster}/limits`, {
                ...Object.fromEntries(given),
                ...(replace && { replace_after_ms: Math.round(replace * MINUTE_MS) }),
                ...(patience && { operator_timeout_ms: Math.round(patience * MINUTE_MS) }),
            });
        },
    };
}
