# The tools that build berth, for running the demo on a Mac (see docs/getting-started/try.md).
# Node.js's image also has make, git and a C compiler.
FROM node:26-bookworm
COPY --from=golang:1.27-bookworm /usr/local/go /usr/local/go
ENV PATH=/usr/local/go/bin:$PATH
