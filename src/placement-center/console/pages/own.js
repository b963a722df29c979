// @ts-check
// What the signed-in user may do, for the pages on which that user may not see everything.

import { h } from '../dom.js';
import { link, problem, section } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { described } from './roles.js';

/**
 * @typedef {{ key?: string, access: string, prefix?: boolean, range_end: { key_base64: string } }} Permission
 * @typedef {{ name: string, permissions: Permission[], clusters?: Record<string, string> }} Role
 * @typedef {{ user?: string, roles?: Role[], error?: Error }} OwnAccess
 * @typedef {{ role: string, grant: unknown, href?: string | false }} Row
 */

/**
 * @param {import('../visit.js').Visit} visit
 * @returns {Promise<OwnAccess>}
 */
export function loadOwnAccess(visit) {
    return visit.look('/v1/access/own');
}

/**
 * @param {Permission} permission
 * @returns {string | false} The address of its keys, if they can be read and listed.
 */
function addressOf({ key, access, prefix, range_end: end }) {
    if (key === undefined || access === 'write') return false;
    return prefix ? to('keys', { prefix: key }) : !end.key_base64 && !key.startsWith('base64:') && to('keys', { key });
}

/**
 * @param {OwnAccess} own
 * @returns {HTMLElement}
 */
export function ownAccess({ user, roles, error }) {
    if (!roles) return section('Your access', null, problem(error));
    /** @type {Row[]} */
    const rows = roles.flatMap(({ name: role, permissions, clusters = {} }) => [
        ...permissions.map((permission) => ({ role, grant: described(permission), href: addressOf(permission) })),
        ...Object.entries(clusters).map(([cluster, access]) => ({
            role,
            grant: [`${access} access to cluster `, h('code', null, cluster)],
        })),
    ]);
    /** @type {{ name: string, align?: string, cell: (row: Row) => unknown }[]} */
    const columns = [
        { name: 'Permission', cell: ({ grant }) => grant },
        { name: 'Role', cell: ({ role }) => role },
        { name: '', align: 'tools', cell: ({ href }) => href && link('Browse', href) },
    ];
    const key = (/** @type {Row} */ row) => rows.indexOf(row);
    const none = `No role gives ${user} access to keys or to a cluster.`;
    const list = table({ label: 'Your access', rows, columns, key, none, small: false, chosen: null });
    return section('Your access', null, list);
}
