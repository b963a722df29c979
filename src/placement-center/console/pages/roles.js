// Roles: what users may do with which keys.

import { change, get, path, post } from '../api.js';
import { escaped, legible, name as nameOf } from '../bytes.js';
import { h } from '../dom.js';
import { oneOf } from '../form.js';
import { mark } from '../parts.js';
import { table } from '../table.js';
import { listed } from '../words.js';
import { dependents, unchanged } from './safeguards.js';

const ACCESS = { readwrite: 'read and write', read: 'read', write: 'write' };

/** The role that may do everything. It is there without having been made. */
export const ROOT = 'root';

export const newRole = {
    title: 'Add a role',
    fields: [{ name: 'name', label: 'Name', required: true }],
    confirm: 'Add',
    run: (role) => post('/v1/roles', role),
};

export function roleTable(roles, act) {
    return table({
        label: 'Roles',
        rows: roles,
        key: ({ name }) => name,
        none: 'No roles other than root, which has all permissions.',
        columns: [
            { name: 'Name', cell: ({ name }) => h('b', null, name) },
            { name: 'Permissions', cell: (role) => allowed(role, act) },
            { name: '', align: 'tools', cell: (role) => role.name !== ROOT && roleTools(role, act) },
        ],
    });
}

function allowed({ name, permissions, clusters = {} }, act) {
    if (name === ROOT) return 'all';
    const grants = Object.entries(clusters).map(([cluster, access]) =>
        h('li', null, `${access} access to cluster `, h('code', null, cluster)),
    );
    if (permissions.length + grants.length === 0) return mark('none');
    const one = (permission) => {
        const question = {
            title: 'Revoke this permission?',
            text: described(permission),
            confirm: 'Revoke',
            danger: true,
            preview: dependents(() => holders(name)),
            run: () => change('DELETE', path`/v1/roles/${name}/permissions` + keysOf(permission)),
        };
        const take = 'Revoke this permission';
        const look = { kind: 'quiet', title: take, spoken: take };
        return h('li', null, described(permission), act('×', question, 'The permission was revoked.', look));
    };
    return h('ul', null, permissions.map(one), grants);
}

async function holders(role) {
    const { users } = await get('/v1/users');
    const names = users.filter(({ roles }) => roles.includes(role)).map(({ name }) => name);
    return [names.length > 0 && `These users have the role ${role}: ${listed(names)}.`];
}

function roleTools({ name, permissions, clusters }, act) {
    const allow = {
        title: `Grant a permission to ${name}`,
        text: 'It adds to the access that the role has to these keys.',
        fields: [
            oneOf('access', 'Access', Object.entries(ACCESS)),
            { name: 'prefix', label: 'Key prefix' },
            { name: 'all', label: 'All keys', kind: 'checkbox' },
        ],
        confirm: 'Grant',
        run: async ({ access: kind, prefix, all }) => {
            if (all === Boolean(prefix)) throw new Error('Either enter a key prefix, or tick “All keys”.');
            // The center replaces the access to the same keys.
            const { permissions: current } = await get(path`/v1/roles/${name}`);
            const same = current.find((one) => (all ? isForAllKeys(one) : one.prefix && one.key === prefix));
            const both = same && same.access !== kind ? 'readwrite' : kind;
            const keys = `?access=${both}&prefix=${encodeURIComponent(prefix)}`;
            return change('PUT', path`/v1/roles/${name}/permissions` + keys);
        },
    };
    const remove = {
        title: `Delete role ${name}?`,
        text: 'Its users lose its permissions.',
        confirm: 'Delete',
        danger: true,
        preview: dependents(() => holders(name)),
        check: unchanged(path`/v1/roles/${name}`, { permissions, clusters }, 'The role has changed'),
        run: () => change('DELETE', path`/v1/roles/${name}`),
    };
    return [
        act('Grant', allow, 'The permission was granted.'),
        act('Delete', remove, `Role ${name} was deleted.`, { kind: 'danger' }),
    ];
}

function isForAllKeys({ key, range_end: end }) {
    return key === '\0' && end.key === '\0';
}

export function described(permission) {
    const { access: kind, range_end: end, prefix } = permission;
    if (isForAllKeys(permission)) return h('span', null, ACCESS[kind], ' all keys');
    const first = legible(permission);
    if (end.key === '\0') return h('span', null, ACCESS[kind], ' ', h('code', null, first), ' and all later keys');
    if (prefix) return h('span', null, ACCESS[kind], ' ', h('code', null, `${first}*`));
    const last = end.key_base64 && [' up to ', h('code', null, legible(end))];
    return h('span', null, ACCESS[kind], ' ', h('code', null, first), last);
}

/** The keys of a permission as the request has to name them. */
function keysOf(permission) {
    const { range_end: end } = permission;
    return `?key=${escaped(nameOf(permission))}${end.key_base64 ? `&range_end=${escaped(nameOf(end))}` : ''}`;
}
