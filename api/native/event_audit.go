package native

import (
	"context"
	"iter"
	"math"
	"strconv"

	"berth/api"
	"berth/model"
)

type auditInput struct {
	api.Paging
	Actor  string `query:"actor" doc:"filter by the user who made the change"`
	Object string `query:"object" doc:"filter by object ID"`
	Action string `query:"action" doc:"filter by action, e.g. delete_instance"`
}

type auditRecordInput struct {
	Number uint64 `path:"number"`
	api.ReadOptions
}

func registerAudit(r *api.Router) {
	api.AddRoute(r, "GET /audit", "list-audit-records", "List audit records, newest first. "+
		"Includes denied changes. Cluster admins see all records; others see only the workspaces they manage",
		listAudit)
	api.AddObject(r, "GET /audit/{number}", "get-audit-record", "Get an audit record", getAuditRecord)
}

func listAudit(_ context.Context, v *api.View, in *auditInput) (*api.PageResponse[model.AuditRecord], error) {
	object := model.CanonicalID(in.Object)
	matches := func(rec *model.AuditRecord) bool {
		return matchesFilter(in.Actor, rec.Actor) &&
			matchesFilter(object, rec.Target) &&
			matchesFilter(in.Action, rec.Action)
	}

	list := api.LongList[model.AuditRecord]{
		Name: "audit",
		// From yields the records that are older than key, which is the number of the previous page's last record.
		From: func(key string) iter.Seq[*model.AuditRecord] {
			before, err := strconv.ParseUint(key, 10, 64)
			if err != nil { // the first page has no key
				before = math.MaxUint64
			}
			if !v.IsClusterAdmin() && !managesAnyWorkspace(v) {
				before = 0 // the caller can't see any records, so don't scan them
			}

			records := api.Filter(v.AuditsBefore(before), matches)
			return api.Filter(records, auditVisibility(v))
		},
		Key:  func(rec *model.AuditRecord) string { return strconv.FormatUint(rec.Number, 10) },
		Show: func(rec *model.AuditRecord) *model.AuditRecord { return presentAudit(v, rec) },
	}

	// The state only counts all records, so the total is known only if nothing is filtered out or hidden.
	filtered := in.Actor != "" || object != "" || in.Action != ""
	scopedByURL := v.Chosen != "" // the URL limits the request to one workspace
	if !filtered && v.IsClusterAdmin() && !scopedByURL {
		list.Total = new(v.CountAudits())
	}
	return list.Page(v, &in.Paging)
}

func managesAnyWorkspace(v *api.View) bool {
	for w := range v.Workspaces("") {
		if v.CanManage(w.ID) {
			return true
		}
	}
	return false
}

func getAuditRecord(_ context.Context, v *api.View, in *auditRecordInput) (*model.AuditRecord, error) {
	canSee := auditVisibility(v)
	// Audits starts at the requested number, or at the next record if that one doesn't exist.
	for rec := range v.Audits(in.Number) {
		if rec.Number == in.Number && canSee(rec) {
			return presentAudit(v, rec), nil
		}
		break // only the first record can match
	}
	return nil, model.Errorf(model.CodeNotFound, "audit record %d not found", in.Number).
		Advise("To list records: `berth admin audit`")
}

// auditVisibility returns a function that reports whether the caller can see a record. It caches the answer for each
// workspace.
func auditVisibility(v *api.View) func(*model.AuditRecord) bool {
	managed := map[string]bool{}
	return func(rec *model.AuditRecord) bool {
		if v.IsClusterAdmin() {
			return v.IsInScope(rec.Workspace)
		}

		canManage, cached := managed[rec.Workspace]
		if !cached {
			canManage = rec.Workspace != "" && v.CanManage(rec.Workspace)
			managed[rec.Workspace] = canManage
		}
		return canManage
	}
}

// presentAudit hides the ID of a record's API key if the caller can't see that key.
func presentAudit(v *api.View, rec *model.AuditRecord) *model.AuditRecord {
	if v.IsClusterAdmin() {
		return rec
	}
	if k := v.Key(rec.Key); k != nil && CanSeeKey(v, k) {
		return rec
	}

	shown := *rec
	shown.Key = ""
	return &shown
}
