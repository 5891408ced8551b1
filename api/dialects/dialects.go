// Package dialects lists the published workspace APIs that berth serves alongside its native API. To add a dialect,
// create a subpackage and add it to the list below.
package dialects

import (
	"slices"

	"berth/api"
	"berth/api/dialects/boltz"
	"berth/api/dialects/crud"
	"berth/api/dialects/exalsius"
	"berth/api/dialects/policy"
)

var all = []*api.Dialect{boltz.Dialect(), crud.Dialect(), exalsius.Dialect(), policy.Dialect()}

// All returns every dialect. Callers share the dialects, and must not modify them.
func All() []*api.Dialect { return slices.Clone(all) }
