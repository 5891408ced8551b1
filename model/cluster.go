package model

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Cluster holds the identity and the settings of the whole cluster.
type Cluster struct {
	ID          string `json:"id" cbor:"1,keyasint"`
	Name        string `json:"name" cbor:"2,keyasint"`
	Incarnation uint64 `json:"incarnation" cbor:"3,keyasint" doc:"increased by each restore and recovery"`
	// IncarnationSince is the time of the latest restore or recovery; zero: there was none.
	IncarnationSince time.Time `json:"-" cbor:"390,keyasint,omitzero"`
	Version          uint64    `json:"cluster_version" cbor:"4,keyasint" doc:"version of the formats and features that all nodes support; an older berthd can't run in the cluster"`
	KillSwitch       bool      `json:"kill_switch" cbor:"5,keyasint" doc:"while the switch is on, no run starts in any workspace"`
	// Limits apply to all workspaces together.
	Limits      LimitValues       `json:"limits" cbor:"12,keyasint,omitzero" doc:"of all workspaces together; an absent limit means unlimited"`
	Defaults    WorkspaceDefaults `json:"new_workspace_defaults" cbor:"7,keyasint"`
	Creation    CreationPolicy    `json:"workspace_creation,omitempty" cbor:"8,keyasint,omitempty" doc:"who may create workspaces; absent: admin"`
	AutoAccept  AutoAccept        `json:"auto_accept,omitempty" cbor:"50,keyasint,omitempty" doc:"which hardware of workers gets runs without the acceptance of a cluster administrator; a new cluster has never"`
	CreatedAt   time.Time         `json:"created_at" cbor:"9,keyasint"`
	ModifyIndex uint64            `json:"modify_index" cbor:"10,keyasint"`
	// ServerAddresses are host:port. Each node keeps a copy on its disk.
	ServerAddresses []string `json:"server_addresses,omitempty" cbor:"500,keyasint,omitempty" doc:"DNS names or IP addresses at which nodes search for servers whose addresses have changed"`
	// RaftGroup is the group that the latest `berthd recover` has created. Without a recovery the field is zero, and
	// each server knows its group only from outside the replicated state.
	RaftGroup RaftGroup `json:"-" cbor:"11,keyasint,omitzero"`
	// VNICounter counts the VXLAN network identifiers that placements of gangs have assigned or skipped. The counter isn't a
	// setting, so ModifyIndex doesn't follow the counter.
	VNICounter uint64 `json:"-" cbor:"330,keyasint,omitempty"`

	HoldsVersion bool `json:"hold_version,omitempty" cbor:"480,keyasint,omitempty" doc:"cluster_version doesn't rise after an upgrade of all nodes, so a rollback stays possible"`

	RequiresLogin bool `json:"require_login,omitempty" cbor:"640,keyasint,omitempty" doc:"no port of an instance is published, not even for SSH, and no page is public"`
}

// CreationPolicy says which users may create workspaces.
type CreationPolicy string

const (
	CreationByAdmins CreationPolicy = "admin" // only administrators of the cluster
	CreationByAnyone CreationPolicy = "anyone"
)

// Event records a change in the cluster. The state keeps the latest 10 000 events.
type Event struct {
	ID        string    `json:"id" cbor:"1,keyasint" doc:"LOG_INDEX.NUMBER"`
	At        time.Time `json:"at" cbor:"2,keyasint"`
	Type      string    `json:"type" cbor:"3,keyasint" doc:"such as run.running"`
	Object    string    `json:"object" cbor:"4,keyasint" doc:"id of the object that changed"`
	Workspace string    `json:"workspace,omitempty" cbor:"5,keyasint,omitempty"`
	Instance  string    `json:"instance,omitempty" cbor:"6,keyasint,omitempty"`
	Run       string    `json:"run,omitempty" cbor:"7,keyasint,omitempty"`
	Node      string    `json:"node,omitempty" cbor:"8,keyasint,omitempty"`
	Principal string    `json:"principal,omitempty" cbor:"9,keyasint,omitempty" doc:"user or part of the cluster that has caused the event"`
	Reason    string    `json:"reason,omitempty" cbor:"10,keyasint,omitempty"`
	Message   string    `json:"message" cbor:"11,keyasint"`
	Array     string    `json:"array,omitempty" cbor:"180,keyasint,omitempty" doc:"id of the array of which the instance is a member"`

	Notification *Notification `json:"notification,omitempty" cbor:"220,keyasint,omitempty" doc:"absent: nobody is notified of the event"`
}

// NotificationKind is a subject of notifications, which a user can choose for a target.
type NotificationKind string

// The kinds of notifications. A notification can have several kinds: a run that has failed has also ended.
const (
	NotifyEnded       NotificationKind = "ended"
	NotifyFailed      NotificationKind = "failed"
	NotifyEndsSoon    NotificationKind = "ends-soon"
	NotifyBudget      NotificationKind = "budget"
	NotifyIdle        NotificationKind = "idle"
	NotifyStarted     NotificationKind = "started"
	NotifyInTheWay    NotificationKind = "in-the-way"
	NotifyProblem     NotificationKind = "problem"
	NotifyHandedOver  NotificationKind = "handed-over"
	NotifyReservation NotificationKind = "reservation"
	NotifyHosts       NotificationKind = "hosts"
	NotifyGPUs        NotificationKind = "gpus"
	NotifyDisks       NotificationKind = "disks"
)

// NotificationKindInfo describes a kind for help texts and for the check of permissions.
type NotificationKindInfo struct {
	Kind        NotificationKind
	IsForAdmins bool
	Help        string
}

// NotificationKinds describes all kinds.
var NotificationKinds = []NotificationKindInfo{
	{NotifyEnded, false, "a run, a gang or an array has ended, unless you have stopped the run"},
	{NotifyFailed, false, "a run has failed or is lost, or a job can never start"},
	{NotifyEndsSoon, false, "a run will be ended, or an instance or a volume will be deleted"},
	{NotifyBudget, false, "a budget will end a run, or has ended a run"},
	{NotifyIdle, false, "a run will be stopped for idle GPUs, or was stopped"},
	{NotifyStarted, false, "a run has started after it had to wait"},
	{NotifyInTheWay, false, "your run keeps another run waiting, or a colleague asks whether you still need the run"},
	{NotifyProblem, false, "a run has a faulty GPU or lacks memory or disk space, or a volume is lost"},
	{NotifyHandedOver, false, "a colleague has handed an instance or a volume over to you"},
	{NotifyReservation, false, "a reservation for you is made, begins, lacks GPUs or is deleted"},
	{NotifyHosts, true, "a host is unreachable, isn't ready, is back, or is new"},
	{NotifyGPUs, true, "a GPU is faulty, is missing, or works again"},
	{NotifyDisks, true, "the disk of a host is nearly full, is full, or has space again"},
}

// ChooseNotificationKinds returns the wanted kinds in the order of NotificationKinds. Without wanted kinds, the result
// has all kinds that the caller may get.
func ChooseNotificationKinds(wanted []NotificationKind, isAdmin bool) (chosen []NotificationKind, err error) {
	var names []string
	for _, info := range NotificationKinds {
		names = append(names, string(info.Kind))
		isWanted, isAllowed := slices.Contains(wanted, info.Kind), isAdmin || !info.IsForAdmins
		if isWanted && !isAllowed {
			return nil, Errorf(CodeDenied, "only cluster admins get notifications about %s", info.Kind)
		}
		if isWanted || len(wanted) == 0 && isAllowed {
			chosen = append(chosen, info.Kind)
		}
	}
	for _, kind := range wanted {
		if !slices.Contains(chosen, kind) {
			return nil, InvalidField("on", "%.20q is none of %s", kind, strings.Join(names, ", "))
		}
	}
	return chosen, nil
}

// Notification is an event in words for the person whom the event concerns. The texts leave the cluster, so they have no
// command, no variable and no output of a run.
type Notification struct {
	Kinds []NotificationKind `json:"kinds" cbor:"1,keyasint"`
	User  string             `json:"user,omitempty" cbor:"2,keyasint,omitempty" doc:"who is notified; absent: the cluster admins"`
	Title string             `json:"title" cbor:"3,keyasint"`
	Text  string             `json:"text" cbor:"4,keyasint"`
}

// Limits of notification targets.
const (
	MaxTargets             = 10   // of a user for all workspaces, and of a user for each single workspace
	MaxTargetURL           = 2048 // bytes
	MaxQueuedNotifications = 250  // of a target; the oldest are dropped
	MaxNotificationText    = 800  // bytes
)

// NotificationTarget is a chat, a mailbox or a webhook that gets the notifications of a user. The URL of a target is a
// secret, which no answer contains.
type NotificationTarget struct {
	ID        string             `json:"id" cbor:"1,keyasint"`
	Name      string             `json:"name" cbor:"2,keyasint"`
	User      string             `json:"user" cbor:"3,keyasint"`
	Workspace string             `json:"workspace,omitempty" cbor:"4,keyasint,omitempty" doc:"id of the only workspace that the credential which added the target may see; absent: all workspaces of the user"`
	IsAdmin   bool               `json:"cluster_admin,omitempty" cbor:"5,keyasint,omitempty" doc:"a cluster admin has added the target"`
	On        []NotificationKind `json:"on" cbor:"6,keyasint"`
	CreatedAt time.Time          `json:"created_at" cbor:"7,keyasint"`
	// Bounds has the expiry and the API key of the credential that added the target.
	Bounds
	Destination `cbor:"8,keyasint"`
	ModifyIndex uint64 `json:"modify_index" cbor:"9,keyasint"`

	Queued       int       `json:"queued" cbor:"20,keyasint,omitempty" doc:"notifications that wait for their delivery"`
	Dropped      int       `json:"dropped,omitempty" cbor:"21,keyasint,omitempty" doc:"notifications that were dropped from the full queue; the next delivery reports this number"`
	PendingTest  uint64    `json:"pending_test,omitempty" cbor:"22,keyasint,omitempty" doc:"log index of a test that has no result yet; afterwards last_error has the result"`
	DeliveredAt  time.Time `json:"delivered_at,omitzero" cbor:"23,keyasint,omitzero" doc:"time of the latest delivery"`
	LastError    string    `json:"last_error,omitempty" cbor:"24,keyasint,omitempty" doc:"why the latest delivery has failed; absent: it has worked"`
	FailingSince time.Time `json:"failing_since,omitzero" cbor:"25,keyasint,omitzero"`
}

// Destination says where the notifications of a target go.
type Destination struct {
	Service string       `json:"service" cbor:"1,keyasint" doc:"such as slack, mailto or webhook"`
	Address string       `json:"address" cbor:"2,keyasint" doc:"host or e-mail address, without the secret parts of the URL"`
	URL     SealedSecret `json:"-" cbor:"3,keyasint"`
	// Fingerprint is a keyed hash of the URL, which is equal for equal URLs.
	Fingerprint   string        `json:"-" cbor:"4,keyasint"`
	SigningSecret *SealedSecret `json:"-" cbor:"5,keyasint,omitempty"` // of a webhook
}

// Validate checks the name and the sizes of a target.
func (t *NotificationTarget) Validate() error {
	for _, s := range []*SealedSecret{&t.URL, t.SigningSecret} {
		if s != nil && (len(s.Ciphertext) == 0 || len(s.KeyID)+len(s.Nonce)+len(s.Ciphertext) > MaxTargetURL+sealedSecretExcess) {
			return InvalidField("url", "must have 1 to %d bytes", MaxTargetURL)
		}
	}
	return cmp.Or(ValidateLabel("name", t.Name, MaxSlug), validateText("url", t.Service+t.Address+t.Fingerprint, MaxText))
}

// AddTargetRequest adds a notification target of the caller.
type AddTargetRequest struct {
	URL  string             `json:"url" required:"true" doc:"such as slack://…, mailto:anna@example.org, or https://… for a signed webhook. A target of the caller with the same URL is replaced"`
	Name string             `json:"name,omitempty" doc:"default: the name of the service"`
	On   []NotificationKind `json:"on,omitempty" doc:"default: all kinds that the caller may get; hosts, gpus and disks are for cluster admins"`
}

// AddedTarget is a new target. No later answer contains the secret.
type AddedTarget struct {
	NotificationTarget
	Secret string `json:"signing_secret,omitempty" doc:"key of the signatures of a webhook, as in Standard Webhooks"`
}

// Server describes a server of the Raft cluster as seen by the leader.
type Server struct {
	Node                 string    `json:"node"`
	Name                 string    `json:"name"`
	Address              string    `json:"address,omitempty" doc:"host:port for other hosts"`
	Leader               bool      `json:"leader"`
	Voter                bool      `json:"voter" doc:"false: the server has all data but no vote yet"`
	Healthy              bool      `json:"healthy" doc:"the server answers the leader"`
	Term                 uint64    `json:"term"`
	Index                uint64    `json:"index" doc:"last entry in the log of the server"`
	MissingEntries       uint64    `json:"missing_entries" doc:"number of entries that the server hasn't received yet"`
	ClockOffsetMS        int64     `json:"clock_offset_ms" doc:"difference to the clock of the leader"`
	CertificateExpiresAt time.Time `json:"certificate_expires_at,omitzero"`
	Version              string    `json:"version"`
	Message              string    `json:"message,omitempty" doc:"why the server has no vote, or what is wrong"`
}

// RaftGroup identifies the servers that share one Raft log. A new cluster is a new group, and berthd recover
// begins a new group with one server. Two groups can have the same cluster id, certificate authority and node ids,
// so servers compare their groups before anything else.
type RaftGroup struct {
	// ID is random.
	ID string `json:"id" cbor:"1,keyasint"`
	// Replaced has the ids of the groups that recoveries have replaced by this group.
	Replaced []string `json:"replaced,omitempty" cbor:"2,keyasint,omitempty"`
}

// Successor returns the group with a new id that replaces the group after a recovery.
func (g RaftGroup) Successor(id string) RaftGroup {
	return RaftGroup{ID: id, Replaced: append(slices.Clone(g.Replaced), g.ID)}
}

// HasReplaced reports whether a server of the other group has data from before a recovery that led to this group.
func (g RaftGroup) HasReplaced(other RaftGroup) bool { return slices.Contains(g.Replaced, other.ID) }

// SnapshotHeader is the first part of a snapshot file and describes its content.
type SnapshotHeader struct {
	Cluster     string    `json:"cluster" doc:"id of the cluster"`
	Name        string    `json:"name" doc:"name of the cluster"`
	Incarnation uint64    `json:"incarnation"`
	Version     uint64    `json:"version" doc:"cluster version"`
	Release     string    `json:"berthd,omitempty" doc:"version of a berthd that has run the cluster, and so can read the snapshot"`
	Index       uint64    `json:"index" doc:"of the last log entry in the snapshot"`
	Term        uint64    `json:"term"`
	TakenAt     time.Time `json:"taken_at"`
	// Keys are the ids of the encryption keys (in secret.key) that the secrets in the snapshot
	// need.
	Keys     []string    `json:"keys"`
	Contents StateCounts `json:"contents"`
	Bytes    int64       `json:"bytes" doc:"size of the state, which follows the header"`
	SHA256   string      `json:"sha256" doc:"of the state"`
}

// StateCounts counts the objects in a cluster's state.
type StateCounts struct {
	Workspaces    int   `json:"workspaces"`
	Instances     int   `json:"instances"`
	LiveRuns      int   `json:"live_runs"`
	Nodes         int   `json:"nodes"`
	Volumes       int   `json:"volumes"`
	SpentMicroUSD int64 `json:"spent_micro_usd" doc:"total of all workspaces since the cluster was created"`
}

// RestoreResult describes the effect of restoring a snapshot. With Applied false, nothing was
// changed yet.
type RestoreResult struct {
	Snapshot    *SnapshotHeader `json:"snapshot"`
	Applied     bool            `json:"applied"`
	Incarnation uint64          `json:"incarnation" doc:"of the cluster after the restore"`
	Index       uint64          `json:"index" doc:"of the replaced state"`
	ReplacedAt  time.Time       `json:"replaced_at" doc:"cluster time of the replaced state"`
	Replaced    StateCounts     `json:"replaced" doc:"objects in the replaced state"`
	// The Lost fields name objects that exist now but not in the snapshot. RestoredInstances
	// names instances that were deleted since the snapshot. An instance is named
	// WORKSPACE/NAME.
	LostWorkspaces    []string `json:"lost_workspaces"`
	LostInstances     []string `json:"lost_instances"`
	LostVolumes       []string `json:"lost_volumes" doc:"volumes of the lost workspaces; they move to a new workspace with the name restored"`
	DetachedVolumes   []string `json:"detached_volumes,omitempty" doc:"volumes that were made since the snapshot"`
	RestoredInstances []string `json:"restored_instances"`
	// Quarantined are containers that keep running but belong to no run of the snapshot.
	Quarantined []StoppedRun `json:"quarantined"`
}

// ClockReset is the result of setting the cluster time back to the clock of the leader.
type ClockReset struct {
	Reset  bool      `json:"reset" doc:"false if the cluster time was not ahead"`
	Before time.Time `json:"before"`
	Now    time.Time `json:"now"`
}

// Severity says how urgent a StatusWarning is.
type Severity string

// The severities, most urgent first.
const (
	SeverityError   Severity = "error"   // something doesn't work
	SeverityWarning Severity = "warning" // something may stop working, or works differently than expected
	SeverityInfo    Severity = "info"
)

// StatusWarning is a sentence for the operator, with the object that needs attention.
type StatusWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code" doc:"kind of the problem, such as node_unreachable; later versions add codes"`
	Reason   string   `json:"reason,omitempty" doc:"distinguishes problems with the same code, such as the name of a check of berth doctor"`
	Nodes    []string `json:"nodes,omitempty" doc:"names of the nodes that have the problem; with several nodes, the other fields describe the first"`
	Kind     string   `json:"kind" enum:"cluster,node,device,workspace,share,price,reservation" doc:"kind of the object"`
	ID       string   `json:"id,omitempty" doc:"id of the object; of a GPU the UUID, of a price the GPU type"`
	Name     string   `json:"name,omitempty"`
	Message  string   `json:"message"`
	Command  string   `json:"command,omitempty" doc:"the command line that solves the problem or shows more; words in capitals are to be replaced"`
}

// Codes of warnings that several packages use.
const (
	WarningNoServer        = "no_server"        // a worker reaches no server
	WarningHardwareWaiting = "hardware_waiting" // see Node.Waiting
	WarningGangNetwork     = "gang_network"     // see NodeFacts.GangNetworkProblem
	WarningHostCheck       = "host_check"       // of berth doctor; the reason is the name of the check
	WarningSnapshotsOff    = "snapshots_off"
	WarningSnapshotsUnsafe = "snapshots_unsafe" // the snapshots would be lost together with the data directory
)

// HostWarning is a problem that only the berthd of one host knows. The replicated state doesn't have such problems,
// because they must be visible while the cluster has no leader.
type HostWarning struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code"`
	Reason   string   `json:"reason,omitempty"`
	Message  string   `json:"message"` // with what to do, and without the name of the host
}

// WaitingRun is a run that waits until the scheduler assigns it to a node.
type WaitingRun struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"name" doc:"name of the instance"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Since     time.Time `json:"since"`
	Reason    string    `json:"reason"`
	Message   string    `json:"message"`
}

// ExpiringObject is an instance that will end soon.
type ExpiringObject struct {
	Workspace string `json:"workspace"`
	Instance  string `json:"instance,omitempty"`
	Name      string `json:"name,omitempty" doc:"of the instance"`
	Run       string `json:"run,omitempty"`
	Warning
}
