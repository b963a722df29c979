// How the center is told to find out whether the instances of a service are well.

import { change, path } from '../api.js';
import { number } from '../form.js';

const PROBES = [
    ['', 'owner liveness'],
    ['tcp', 'TCP connection'],
    ['http', 'HTTP request'],
    ['grpc', 'gRPC health check'],
];

/** Which of the ways it is. */
export function probeOf({ probe }) {
    if (probe === 'tcp') return 'tcp';
    return probe.http === undefined ? 'grpc' : 'http';
}

/** The settings of a service as the fields hold them. */
function asFields({ check, protect_percent: percent }) {
    const kind = check ? probeOf(check) : '';
    const seconds = (check?.interval_ms ?? 10_000) / 1_000;
    return { kind, what: check?.probe[kind] ?? '', seconds, percent: percent ?? 0 };
}

/** The question about the checks of a service, as they are now. */
export function checking(service, visit) {
    const { name } = service;
    const { kind, what: asked, seconds, percent } = asFields(service);
    const share = { min: 0, max: 100, hint: 'Below this, clients get all instances. 0: disabled' };
    return {
        title: `Health check of ${name}`,
        text: 'The center checks each instance that has an address.',
        fields: [
            { name: 'kind', label: 'Check type', value: kind, options: PROBES },
            {
                name: 'what',
                label: 'HTTP path or gRPC service name',
                value: asked,
                placeholder: '/health',
            },
            number('seconds', 'Interval (seconds)', seconds, { min: 2, max: 60, step: 'any' }),
            number('percent', 'Protection threshold (percent healthy)', percent, share),
        ],
        confirm: 'Set',
        run: async (_, edited) => {
            const url = `${visit.cluster}${path`/services/${name}`}`;
            const current = await visit.get(url);
            const answers = { ...asFields(current), ...edited };
            const body = { protect_percent: Number(answers.percent) };
            if (answers.kind) body.check = wanted(answers, current.check);
            return change('PUT', url, body);
        },
    };
}

/** A check as the center reads it. What the question does not ask for stays as it was. */
function wanted({ kind, what, seconds }, before) {
    const { timeout_ms, unhealthy_after, healthy_after } = before ?? {};
    const probe = { tcp: {}, http: what || '/', grpc: what }[kind];
    const status = kind === 'http' ? before?.probe.status : undefined;
    const interval_ms = Math.round(seconds * 1_000);
    return { [kind]: probe, status, interval_ms, timeout_ms, unhealthy_after, healthy_after };
}
