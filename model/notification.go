package model

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Notification is an event in words for the person whom the event concerns. The texts leave the cluster, so they have no
// command, no variable and no output of a run.
type Notification struct {
	Kinds   []NotificationKind `json:"kinds" cbor:"1,keyasint"`
	User    string             `json:"user,omitempty" cbor:"2,keyasint,omitempty" doc:"who is notified; absent: the cluster admins"`
	Title   string             `json:"title" cbor:"3,keyasint"`
	Text    string             `json:"text" cbor:"4,keyasint"`
	IsOfJob bool               `json:"of_job,omitempty" cbor:"5,keyasint,omitempty" doc:"the instance of the event is a job"`
}

// NotificationKind is a subject of notifications, which a user can choose for each NotificationTarget.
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
	NotifyTransferred NotificationKind = "transferred"
	NotifyReservation NotificationKind = "reservation"
	NotifyHosts       NotificationKind = "nodes"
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
	{NotifyProblem, false, "a run has a faulty GPU or lacks memory or disk space, a volume is lost, or an image is withdrawn"},
	{NotifyTransferred, false, "a colleague has handed an instance or a volume over to you"},
	{NotifyReservation, false, "a reservation for you is made, begins, lacks GPUs or is deleted"},
	{NotifyHosts, true, "a node is unreachable, isn't ready, is back, or is new"},
	{NotifyGPUs, true, "a GPU is faulty, is missing, or works again"},
	{NotifyDisks, true, "the disk of a node is nearly full, is full, or has space again"},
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
	Restrictions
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
	On   []NotificationKind `json:"on,omitempty" doc:"default: all kinds that the caller may get; nodes, gpus and disks are for cluster admins"`
}

// AddedTarget is a new target. No later answer contains the secret.
type AddedTarget struct {
	NotificationTarget
	Secret string `json:"signing_secret,omitempty" doc:"key of the signatures of a webhook, as in Standard Webhooks"`
}
