package native

import "berth/api"

// registerCheck adds POST /check for the requests that a client may send several of for one task.
func registerCheck(r *api.Router) {
	api.AddCheck(r,
		"PATCH /instances/{id}",
		"POST /instances/{id}/keep",
		"POST /instances/{id}/restart",
		"POST /instances/{id}/restore",
		"POST /instances/{id}/start",
		"POST /instances/{id}/transfer",
		"POST /volumes/{id}/keep",
		"POST /volumes/{id}/transfer",
		"POST /nodes/{id}/cordon",
		"POST /nodes/{id}/drain",
		"POST /nodes/{id}/fence",
		"POST /nodes/{id}/orphans/{container}/adopt",
		"POST /nodes/{id}/reset-key",
		"POST /nodes/{id}/restore",
		"POST /nodes/{id}/role",
		"POST /nodes/{id}/uncordon",
		"POST /nodes/{id}/undrain",
		"POST /nodes/{id}/update",
		"POST /devices/{uuid}/clear",
		"POST /devices/{uuid}/drain",
		"POST /devices/{uuid}/enable",
		"DELETE /withdrawn-images/{digest}",
	)
}
