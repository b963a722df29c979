// The policy of a group in words, and the fields that ask for one.

import { number } from '../form.js';

export const SPREADS = [
    ['rack', 'racks'],
    ['zone', 'zones'],
    ['host', 'hosts'],
];
const STRICTNESS = [
    ['preferred', 'place closer together for now'],
    ['strict', 'refuse'],
];
const UNCLEAN = [
    ['ask', 'administrator decides'],
    ['never', 'wait for a complete replica'],
    ['allow', 'allow unclean election'],
];

/** What the center takes unless somebody says otherwise. */
const USUAL = { replicas: 3, min_isr: '', spread: 'rack', strictness: 'preferred', unclean: 'ask', priority: 0 };

/** Each part of a policy: its name for people, and what it says. */
export function described({ replicas, min_isr: least, spread, strictness, unclean, priority }) {
    const word = (choices, value) => choices.find(([known]) => known === value)?.[1] ?? value;
    return [
        ['Replicas per partition', replicas],
        ['Min ISR', least],
        ['Spread over', word(SPREADS, spread)],
        ['If spread is impossible', word(STRICTNESS, strictness)],
        ['If all complete replicas are lost', word(UNCLEAN, unclean)],
        ['Priority', priority],
    ];
}

/** The fields of a question about a policy. */
export function fields(policy = USUAL) {
    const { replicas, min_isr: least, spread, strictness, unclean, priority } = policy;
    const half = { max: 255, required: policy !== USUAL, hint: 'Default: a majority' };
    return [
        number('replicas', 'Replicas per partition', replicas, { max: 255 }),
        number('min_isr', 'Min ISR', least, half),
        { name: 'spread', label: 'Spread over', value: spread, options: SPREADS },
        { name: 'strictness', label: 'If spread is impossible', value: strictness, options: STRICTNESS },
        { name: 'unclean', label: 'If all complete replicas are lost', value: unclean, options: UNCLEAN },
        number('priority', 'Priority', priority, { min: 0, max: 255, hint: 'Higher priorities get new leaders first' }),
    ];
}

/** The answers as the center reads them. */
export function policyOf({ replicas, min_isr: least, spread, strictness, unclean, priority }) {
    const policy = { replicas: Number(replicas), spread, strictness, unclean, priority: Number(priority) };
    return least === '' ? policy : { ...policy, min_isr: Number(least) };
}
