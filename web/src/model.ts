// Short names for the API types that are generated from the OpenAPI document.
import type { components } from "./native.gen";

type Schemas = components["schemas"];

export type Instance = Schemas["Instance"];
export type StatusCount = Schemas["StatusCount"];
export type Reservation = Schemas["Reservation"];
export type CreateReservationRequest = Schemas["CreateReservationRequest"];
export type Timeline = Schemas["Timeline"];
export type NodeLanes = Schemas["NodeLanes"];
export type Lane = Schemas["Lane"];
export type LaneRun = Schemas["LaneRun"];
export type LaneReservation = Schemas["LaneReservation"];
export type IdleSpan = Schemas["IdleSpan"];
export type Outage = Schemas["Outage"];
export type Run = Schemas["Run"];
export type Node = Schemas["Node"];
export type Device = Schemas["Device"];
export type Sample = Schemas["Sample"];
// The UI gets the status from a server, so the cluster field is always set.
export type Overview = Schemas["Overview"] & { cluster: Cluster };
export type Cluster = Schemas["Cluster"];
export type Workspace = Schemas["Workspace"];
export type WorkspaceUsage = Schemas["WorkspaceUsage"];
export type Server = Schemas["Server"];
export type JoinToken = Schemas["JoinToken"];
export type IssuedJoinToken = Schemas["IssuedJoinToken"];
export type Member = Schemas["Member"];
export type Key = Schemas["Key"];
export type IssuedKey = Schemas["IssuedKey"];
export type SSHKey = Schemas["SSHKey"];
export type AuditRecord = Schemas["AuditRecord"];
export type KillSwitch = Schemas["KillSwitch"];
export type Price = Schemas["Price"];
export type FairShareUser = Schemas["FairShareUser"];
export type UsageRow = Schemas["UsageRow"];
export type LedgerEntry = Schemas["LedgerEntry"];
export type BudgetUsage = Schemas["BudgetUsage"];
export type Spending = Schemas["Spending"];
export type SpendingPeriod = Schemas["SpendingPeriod"];
export type BudgetForecast = Schemas["BudgetForecast"];
export type CreateInstanceRequest = Schemas["CreateInstanceRequest"];
export type Variable = Schemas["Variable"];
export type NamedSecret = Schemas["NamedSecret"];
export type ShareOnNode = Schemas["ShareOnNode"];
export type ImageOnNode = Schemas["ImageOnNode"];
export type Volume = Schemas["Volume"];
export type Template = Schemas["Template"];
export type Event = Schemas["Event"];
export type Placement = Schemas["Placement"];
export type QueueEntry = Schemas["QueueEntry"];
export type Endpoint = Schemas["Endpoint"];
export type Problem = Schemas["Problem"];
export type Resources = Schemas["Resources"];
export type MetricsHistory = Schemas["MetricsHistory"];

/** A workspace that the signed-in user can see, with their role in it. */
export type OwnWorkspace = Schemas["WorkspaceRole"];

/** The signed-in user. */
export type Me = Schemas["Identity"];

/** A file or directory in an instance. The name is untrusted, because the instance's user chose it. */
export type FileEntry = Schemas["File"];

/** The result of listing a path: a directory and its entries, or a single file. */
export type Listing = Schemas["Listing"];
export type Backup = Schemas["Backup"];
export type Upload = Schemas["Upload"];
