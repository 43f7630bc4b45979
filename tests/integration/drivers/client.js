// An application on node-postgres. lib/features/drivers.py describes the arguments and the output.
const { Client } = require('pg');
const { setTimeout: sleep } = require('timers/promises');

const PAUSE_MS = 50;

async function main(connectionString, n) {
  for (;;) {
    const client = new Client({ connectionString, connectionTimeoutMillis: 2000, keepAlive: true, keepAliveInitialDelayMillis: 55000 });
    // Without a listener, an error between two queries ends the process. The next query fails instead.
    client.on('error', () => {});
    try {
      await client.connect();
      for (;;) {
        await client.query('BEGIN');
        await client.query('INSERT INTO t VALUES ($1)', [++n]);
        await client.query('COMMIT');
        console.log(`commit ${Date.now()} ${n}`);
        await sleep(PAUSE_MS);
      }
    } catch (e) {
      console.log(`error ${Date.now()} ${e.code} ${e.message.replaceAll('\n', ' ')}`);
    }
    client.end();
    await sleep(PAUSE_MS);
  }
}

main(process.argv[2], Number(process.argv[3]));
