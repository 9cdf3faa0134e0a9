import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as sims from './sim/all.mjs';

// start runs `bulkhead dev` from the directory programs, with the simulators as its providers. It
// returns { url, key, work, servers, stop }, where work is a temporary directory that stop removes.
export async function start(programs) {
  const work = mkdtempSync(join(tmpdir(), 'clients-'));
  const servers = await sims.start();
  const addresses = ['--listen', '127.0.0.1:0', '--admin-listen', '127.0.0.1:0'];
  const args = ['dev', '--ignore-provider-keys', '--data', join(work, 'data'), ...addresses];
  const node = spawn(join(programs, 'bulkhead'), args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const ended = new Promise((resolve) => {
    node.on('exit', resolve);
  });
  const stop = async () => {
    node.kill();
    await ended; // The node writes files until it exits.
    Object.values(servers).forEach((s) => s.close());
    rmSync(work, { recursive: true, force: true });
  };
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop().then(() => process.exit(1)));
  try {
    let log = '';
    await new Promise((resolve, reject) => {
      const collect = (chunk) => {
        log += chunk;
        if (log.includes('curl')) resolve();
      };
      node.stdout.on('data', collect);
      node.stderr.on('data', collect);
      node.on('exit', () => reject(new Error(`the node exited:\n${log}`)));
    });
    const env = Object.fromEntries(
      [...readFileSync(join(work, 'data/dev.env'), 'utf8').matchAll(/^(?:export )?(\w+)=['"]?(.*?)['"]?$/gm)].map(
        (m) => [m[1], m[2]],
      ),
    );
    const run = (...a) =>
      execFileSync(join(programs, 'bulkhead'), a, {
        env: { ...process.env, ...env, ...sims.secrets },
        encoding: 'utf8',
      });
    writeFileSync(join(work, 'team.yaml'), sims.manifest(servers));
    run('apply', '-f', join(work, 'team.yaml'));
    const { key } = JSON.parse(
      run(
        'key',
        'create',
        '--tenant',
        'clients',
        '--project',
        'app',
        '--env',
        'prod',
        '--service-account',
        'bot',
        '-o',
        'json',
      ),
    );
    return { url: env.BULKHEAD_URL, key, work, servers, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
