package state

import "context"

// Topic names a table that readers can watch for changes.
type Topic = string

// These are the topics for View.Wait and View.Changed.
const (
	TopicAll           Topic = "meta" // changes with each entry
	TopicWorkspaces    Topic = "workspaces"
	TopicInstances     Topic = "instances"
	TopicRuns          Topic = "runs"
	TopicNodes         Topic = "nodes"
	TopicDevices       Topic = "devices"
	TopicEvents        Topic = "events"
	TopicVolumes       Topic = "volumes"
	TopicBackups       Topic = "backups"
	TopicObsoleteFiles Topic = "obsolete_files"
	TopicMeters        Topic = "meters"
	TopicCluster       Topic = "cluster"
	TopicMembers       Topic = "members"
	TopicKeys          Topic = "keys"
	TopicPrices        Topic = "prices"
	TopicReaps         Topic = "reaps"
	TopicImageNames    Topic = "image_names"

	TopicAuthorizedKeys Topic = "authorized_keys"
	TopicReservations   Topic = "reservations"
	TopicAudits         Topic = "audits"
	TopicCacheClears    Topic = "cache_clears"
)

// Wait blocks until one of the topics has changed since this view, the cluster is restored, or ctx is done. It returns
// an error only in the last case.
func (v View) Wait(ctx context.Context, topics ...Topic) error {
	return v.db.Wait(ctx, v.txn, topics...)
}

// Changed reports whether any of the topics has changed since this view.
func (v View) Changed(topics ...Topic) bool { return v.db.Changed(v.txn, topics...) }
