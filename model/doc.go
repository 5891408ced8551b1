// Package model defines the objects that a tenant owns (workspaces, instances, runs, templates,
// volumes), the messages between cluster and nodes, and the rules that concern a single object.
//
// The structs are also the types of the native HTTP API (json tags) and of log and snapshots
// (cbor tags). Ids are UUIDv7 in text form, created by the leader. Money is int64 micro-USD,
// sizes are MiB, CPU is thousandths of a core, times are UTC with at most microseconds.
//
// Begin with Workspace, Instance and Run. A member is a user in a workspace (Member), or one job of an array or a gang.
package model
