// A gRPC client that calls without a pause until its standard input ends. See ../README.md.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const grpc = require('@grpc/grpc-js');
const xds = require('@grpc/grpc-js-xds');

const METHOD = '/portolan.test.Backend/Name';
const PAUSE_MS = 4;
const DEADLINE_MS = 5000;

const raw = (bytes) => bytes;

function call(client) {
  const options = { deadline: Date.now() + DEADLINE_MS };
  return new Promise((resolve) => {
    client.makeUnaryRequest(METHOD, raw, raw, Buffer.alloc(0), options, (error, message) => {
      // The message is a google.protobuf.StringValue that is shorter than 128 bytes.
      resolve(error ? `error ${grpc.status[error.code]} ${error.details}` : `answer ${message.subarray(2)}`);
    });
  });
}

async function main(target) {
  const client = new grpc.Client(target, grpc.credentials.createInsecure());
  let calls = 0;
  for (let last = ''; !process.stdin.readableEnded; calls++) {
    const result = await call(client);
    if (result !== last) console.log(`${Date.now() / 1000} ${result.replaceAll('\n', ' ')}`);
    last = result;
    await sleep(PAUSE_MS);
  }
  process.stdout.write(`end ${calls} calls\n`, () => process.exit());
}

function serve(address) {
  const answer = Buffer.from([0x0a, address.length, ...Buffer.from(address)]);
  const server = new xds.XdsServer();
  server.register(METHOD, (_, respond) => respond(null, answer), raw, raw, 'unary');
  server.bindAsync(address, grpc.ServerCredentials.createInsecure(), (error) => {
    if (error) throw error;
  });
  process.stdin.on('end', () => process.exit());
}

xds.register();
process.stdin.resume();
if (process.argv[2] === '--serve') serve(process.argv[3]);
else main(process.argv[2]);
