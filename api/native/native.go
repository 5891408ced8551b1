// Package native implements the native API under /berth/v1, except for images. The dialects call its exported
// functions.
package native

import (
	"berth/api"
	"berth/model"
)

// Register adds all operations. Each file registers the routes of its own handlers.
func Register(r *api.Router) {
	for _, register := range []func(*api.Router){
		registerWorkspaces, registerMembers, registerProjects, registerSecrets, registerCaches, registerSSHKeys, registerKeys,
		registerKillSwitches, registerPrices, registerUsage, registerCluster, registerSnapshots, registerStatus,
		registerNodes, registerDevices, registerNodeActions, registerShares, registerEvents, registerTemplates, registerInstances,
		registerInstanceActions, registerUploads, registerRuns, registerMetrics, registerVolumes, registerExec,
		registerLogs, registerFiles, registerQueue, registerReservations, registerNotifications,
		registerTimeline, registerAudit, registerJoinTokens, registerUsers, registerIdentity,
		registerRunResults, registerJobResults, registerJobMetrics, registerExplain, registerRetention,
		registerJobAgain, registerEndpoints, registerInstanceCreate, registerInstanceUpdate, registerOwnershipTransfer,
		registerWait, registerNodeHealthCheck, registerLedger, registerBackups, registerSaveImage,
	} {
		register(r)
	}
}

// AsInvalidField turns the error about a missing or ambiguous object into an error about the field that names the object. Other
// errors stay: if the leader can't be reached, the request isn't invalid, and the client may repeat it.
func AsInvalidField(field string, err error) error {
	if e := model.ErrorOf(err); e.Code == model.CodeNotFound || e.Code == model.CodeConflict {
		return model.InvalidField(field, "%s", e.Message)
	}
	return err
}

// idInput is the id of an object in the path of a request.
type idInput struct {
	ID string `path:"id"`
}

type getByIDInput struct {
	ID string `path:"id"`
	api.ReadOptions
}

// matchesFilter reports whether a value passes a list's filter. An empty filter matches everything.
func matchesFilter(filter, value string) bool { return filter == "" || filter == value }
