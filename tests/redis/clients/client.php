<?php
// The Sentinel mode of Predis. tests/redis/libraries.py describes the options and the requests.

error_reporting(E_ERROR);
require 'Predis/autoload.php';

const RETRY_MICROSECONDS = 100000;

function connect(array $options): Predis\Client
{
    $timeouts = ['timeout' => $options['timeout_s'], 'read_write_timeout' => $options['timeout_s']];
    $login = array_intersect_key($options, ['username' => true, 'password' => true]);
    $sentinels = array_map(fn ($pair) => ['host' => $pair[0], 'port' => $pair[1]] + $timeouts, $options['sentinels']);
    $settings = ['replication' => 'sentinel', 'service' => 'cache', 'parameters' => $timeouts + $login];
    $redis = new Predis\Client($sentinels, $settings);
    $redis->getConnection()->setRetryLimit(0);
    return $redis;
}

function reply(mixed $value): void
{
    echo json_encode($value), "\n";
}

$options = json_decode($argv[1], true);
while ($options['channel']) {
    try {
        $primary = connect($options)->getClientFor('master');
        foreach ($primary->pubSubLoop(['subscribe' => $options['channel']]) as $event) {
            if ($event->kind === 'message') {
                reply($event->payload);
            }
        }
    } catch (Predis\PredisException) {
        usleep(RETRY_MICROSECONDS);
    }
}
while ($line = fgets(STDIN)) {
    try {
        $redis ??= connect($options);
        $results = [];
        foreach (json_decode($line) as $words) {
            $target = $words[0] === 'GET' && !$options['reads_replicas'] ? $redis->getClientFor('master') : $redis;
            $result = $target->executeCommand(new Predis\Command\RawCommand($words));
            $results[] = is_object($result) ? (string) $result : $result;
        }
        reply(['results' => $results]);
    } catch (Predis\PredisException $error) {
        // As in the next request of a web application.
        $redis = null;
        reply(['error' => $error->getMessage()]);
    }
}
