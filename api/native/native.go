// Package native implements berth's own HTTP API under /berth/v1, except for images. The packages that implement other
// products' APIs (the dialects) call its exported functions.
//
// Each handler gets an api.View, which is a snapshot of the cluster state along with the caller's identity. Handlers
// read from the view, and make changes by proposing a command to the Raft log.
package native

import (
	"berth/api"
	"berth/model"
)

// Register adds all of the package's routes to r. Each file registers the routes for its own handlers.
func Register(r *api.Router) {
	registerWorkspaces(r)
	registerMembers(r)
	registerProjects(r)
	registerSecrets(r)
	registerCaches(r)
	registerSSHKeys(r)
	registerKeys(r)
	registerKillSwitches(r)
	registerPrices(r)
	registerUsage(r)
	registerCluster(r)
	registerSnapshots(r)
	registerStatus(r)
	registerNodes(r)
	registerDevices(r)
	registerNodeActions(r)
	registerShares(r)
	registerDiskUsage(r)
	registerEvents(r)
	registerTemplates(r)
	registerInstances(r)
	registerInstanceActions(r)
	registerUploads(r)
	registerRuns(r)
	registerMetrics(r)
	registerVolumes(r)
	registerExec(r)
	registerLogs(r)
	registerFiles(r)
	registerQueue(r)
	registerReservations(r)
	registerNotifications(r)
	registerTimeline(r)
	registerAudit(r)
	registerJoinTokens(r)
	registerUsers(r)
	registerIdentity(r)
	registerRunResults(r)
	registerJobResults(r)
	registerJobMetrics(r)
	registerExplain(r)
	registerRetention(r)
	registerDeletionPreview(r)
	registerJobAgain(r)
	registerEndpoints(r)
	registerInstanceCreate(r)
	registerInstanceUpdate(r)
	registerOwnershipTransfer(r)
	registerWait(r)
	registerNodeHealthCheck(r)
	registerLedger(r)
	registerBackups(r)
	registerSaveImage(r)
	registerCheck(r)
}

// AsInvalidField turns an error about a missing or ambiguous object into a validation error for the field that names
// it. Other errors are returned unchanged. If the leader is unreachable, for example, the request isn't invalid and the
// client can retry it.
func AsInvalidField(field string, err error) error {
	if e := model.ErrorOf(err); e.Code == model.CodeNotFound || e.Code == model.CodeConflict {
		return model.InvalidField(field, "%s", e.Message)
	}
	return err
}

// idInput holds an object's ID from a request's path.
type idInput struct {
	ID string `path:"id"`
}

type getByIDInput struct {
	ID string `path:"id"`
	api.ReadOptions
}

// matchesFilter reports whether a value passes a list's filter. An empty filter matches everything.
func matchesFilter(filter, value string) bool { return filter == "" || filter == value }
