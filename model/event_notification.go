package model

import (
	"slices"
	"strings"
	"time"
)

// Notification describes an event to the person it affects. Its text leaves the cluster, so it never includes a run's
// command, environment variables or output.
type Notification struct {
	Kinds        []NotificationKind `json:"kinds" cbor:"1,keyasint"`
	User         string             `json:"user,omitempty" cbor:"2,keyasint,omitempty" doc:"user to notify; omitted for notifications to cluster admins or a whole workspace"`
	Title        string             `json:"title" cbor:"3,keyasint" text:"prose"`
	Text         string             `json:"text" cbor:"4,keyasint" text:"prose"`
	IsOfJob      bool               `json:"of_job,omitempty" cbor:"5,keyasint,omitempty" doc:"whether the event is about a job"`
	IsForMembers bool               `json:"for_members,omitempty" cbor:"925,keyasint,omitempty" doc:"whether all members of the event's workspace are notified"`
}

// NotificationKind is a topic that a user can subscribe a NotificationTarget to.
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
	NotifyNodes       NotificationKind = "nodes"
	NotifyGPUs        NotificationKind = "gpus"
	NotifyDisks       NotificationKind = "disks"
)

// NotificationKindInfo describes a kind of notification, for help text and permission checks.
type NotificationKindInfo struct {
	Kind        NotificationKind
	IsForAdmins bool
	Help        string
}

// NotificationKinds describes all kinds.
var NotificationKinds = []NotificationKindInfo{
	{NotifyEnded, false, "a run, gang or array finished (unless you stopped it)"},
	{NotifyFailed, false, "a run failed, or your work won't finish and you didn't stop it"},
	{NotifyEndsSoon, false, "a run will be stopped soon, or an instance or volume will be deleted soon"},
	{NotifyBudget, false, "a run was or will be stopped because a budget ran out"},
	{NotifyIdle, false,
		"a run was or will be stopped because its GPUs are idle, or a job's GPUs have been idle for hours"},
	{NotifyStarted, false, "a queued run started"},
	{NotifyInTheWay, false, "your run is blocking a queued run"},
	{NotifyProblem, false,
		"a service that refuses requests, a GPU fault, low memory or disk space, a lost volume, overdue backups, " +
			"a withdrawn image, stale inputs, or training that started over"},
	{NotifyTransferred, false, "an instance or volume was transferred to you"},
	{NotifyReservation, false,
		"your or your workspace's reservation was created, started or deleted, or is short of GPUs"},
	{NotifyNodes, true, "a node joined, became unreachable or not ready, or recovered"},
	{NotifyGPUs, true, "a GPU failed, went missing or recovered"},
	{NotifyDisks, true, "a node's disk is full or nearly full, or has free space again"},
}

// ChooseNotificationKinds validates the wanted kinds and returns them in the order of NotificationKinds. If wanted is
// empty, it returns every kind that the caller is allowed to receive.
func ChooseNotificationKinds(wanted []NotificationKind, isAdmin bool) (chosen []NotificationKind, err error) {
	var names []string
	for _, info := range NotificationKinds {
		names = append(names, string(info.Kind))

		requested := slices.Contains(wanted, info.Kind)
		allowed := isAdmin || !info.IsForAdmins
		if requested && !allowed {
			return nil, Errorf(CodeDenied, "notifications about %s require cluster admin rights", info.Kind)
		}

		byDefault := len(wanted) == 0 && allowed
		if requested || byDefault {
			chosen = append(chosen, info.Kind)
		}
	}

	// Any wanted kind that wasn't chosen doesn't exist.
	for _, kind := range wanted {
		if !slices.Contains(chosen, kind) {
			return nil, InvalidField("on", "must be one of %s (got %.20q)", strings.Join(names, ", "), kind)
		}
	}
	return chosen, nil
}

// Limits on notification targets.
const (
	// MaxTargets is how many targets a user can have per workspace. Targets that cover all of the user's workspaces
	// are counted separately, against the same limit.
	MaxTargets             = 10
	MaxTargetURL           = 2048 // in bytes
	MaxQueuedNotifications = 250  // per target; beyond this, the oldest are dropped
	MaxNotificationText    = 800  // in bytes
)

// NotificationTarget is a chat channel, mailbox or webhook that receives a user's notifications. Its URL is a secret
// that the API never returns.
type NotificationTarget struct {
	ID        string             `json:"id" cbor:"1,keyasint"`
	Name      string             `json:"name" cbor:"2,keyasint"`
	User      string             `json:"user" cbor:"3,keyasint"`
	Workspace string             `json:"workspace,omitempty" cbor:"4,keyasint,omitempty" doc:"ID of the workspace the target is restricted to, inherited from the credential that added it; omitted if the target covers all of the user's workspaces"`
	IsAdmin   bool               `json:"cluster_admin,omitempty" cbor:"5,keyasint,omitempty" doc:"whether a cluster admin added the target"`
	On        []NotificationKind `json:"on" cbor:"6,keyasint"`
	CreatedAt time.Time          `json:"created_at" cbor:"7,keyasint"`
	// Restrictions holds the expiration time and API key ID of the credential that added the target.
	Restrictions
	Destination `cbor:"8,keyasint"`
	ModifyIndex uint64 `json:"modify_index" cbor:"9,keyasint"`

	Queued       int       `json:"queued" cbor:"20,keyasint,omitempty" doc:"notifications awaiting delivery"`
	Dropped      int       `json:"dropped,omitempty" cbor:"21,keyasint,omitempty" doc:"notifications dropped because the queue was full; the next delivery reports this count"`
	PendingTest  uint64    `json:"pending_test,omitempty" cbor:"22,keyasint,omitempty" doc:"Raft log index of the pending test notification; once the test finishes, check last_error for the result"`
	DeliveredAt  time.Time `json:"delivered_at,omitzero" cbor:"23,keyasint,omitzero" doc:"time of the last delivery"`
	LastError    string    `json:"last_error,omitempty" cbor:"24,keyasint,omitempty" doc:"why the last delivery failed; omitted if it succeeded"`
	FailingSince time.Time `json:"failing_since,omitzero" cbor:"25,keyasint,omitzero"`
}

// Destination says where a target's notifications are sent.
type Destination struct {
	Service string       `json:"service" cbor:"1,keyasint" doc:"service type, e.g. slack, mailto or webhook"`
	Address string       `json:"address" cbor:"2,keyasint" doc:"host or email address, with secrets removed"`
	URL     SealedSecret `json:"-" cbor:"3,keyasint"`
	// Fingerprint is a keyed hash of the URL, along with the ID of the hash key. Equal URLs have equal fingerprints.
	Fingerprint   string        `json:"-" cbor:"4,keyasint"`
	SigningSecret *SealedSecret `json:"-" cbor:"5,keyasint,omitempty"` // only set for webhooks
}

// Validate checks the target's name and the sizes of its fields.
func (t *NotificationTarget) Validate() error {
	// The URL and signing secret are already encrypted, so allow for the bytes that encryption adds.
	for _, secret := range []*SealedSecret{&t.URL, t.SigningSecret} {
		if secret == nil {
			continue
		}
		size := len(secret.KeyID) + len(secret.Nonce) + len(secret.Ciphertext)
		if len(secret.Ciphertext) == 0 || size > MaxTargetURL+sealedSecretExcess {
			return InvalidField("url", "must be 1 to %d bytes long", MaxTargetURL)
		}
	}

	if err := ValidateLabel("name", t.Name, MaxSlug); err != nil {
		return err
	}
	return validateText("url", t.Service+t.Address+t.Fingerprint, MaxText)
}

// AddTargetRequest adds a notification target for the caller.
type AddTargetRequest struct {
	URL  string             `json:"url" required:"true" doc:"target URL, e.g. slack://…, mailto:anna@example.org, or https://… for a signed webhook. Replaces the caller's existing target with the same URL"`
	Name string             `json:"name,omitempty" doc:"target name (default: the service name)"`
	On   []NotificationKind `json:"on,omitempty" doc:"notification kinds to send (default: all available to the caller); nodes, gpus and disks require cluster admin rights"`
}

// AddedTarget is a newly added target. This is the only time the API returns its signing secret.
type AddedTarget struct {
	NotificationTarget
	Secret string `json:"signing_secret,omitempty" doc:"webhook signing key, as defined by Standard Webhooks"`
}
