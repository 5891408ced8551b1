// The client checks each response against the published document, as clients in other languages do.
//
// The generator needs the compiler API of TypeScript 6, which version 7 doesn't have. So package.json lists both, and
// version 7 (@typescript/native) checks the types.
export default {
  input: './spec.json',
  output: { path: 'client', module: { extension: '.ts' } }, // Node.js runs the sources directly
  logs: { level: 'silent' },
  plugins: ['@hey-api/client-fetch', '@hey-api/typescript', 'zod', { name: '@hey-api/sdk', validator: true }],
};
