// Package dialects lists the published workspace APIs that berth serves alongside its native API. To add a dialect,
// create a subpackage and add it to All.
package dialects

import (
	"berth/api"
	"berth/api/dialects/boltz"
	"berth/api/dialects/crud"
	"berth/api/dialects/exalsius"
	"berth/api/dialects/policy"
)

// All returns every dialect.
func All() []*api.Dialect {
	return []*api.Dialect{boltz.Dialect(), crud.Dialect(), exalsius.Dialect(), policy.Dialect()}
}
