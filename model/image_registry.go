package model

import (
	"cmp"
	"time"

	"berth/model/oci"
)

// Registry is the login for an image registry. The password is encrypted and no answer contains
// it.
type Registry struct {
	Host        string       `json:"host" cbor:"1,keyasint" doc:"registry host, e.g. ghcr.io or registry.lab:5000"`
	Username    string       `json:"username" cbor:"2,keyasint"`
	Password    SealedSecret `json:"-" cbor:"3,keyasint"`
	CreatedAt   time.Time    `json:"created_at" cbor:"4,keyasint"`
	UpdatedAt   time.Time    `json:"updated_at" cbor:"5,keyasint"`
	ModifyIndex uint64       `json:"modify_index" cbor:"6,keyasint"`
}

// RegistryLogin is the login for an image registry in plain text, for a node that pulls an
// image.
type RegistryLogin struct {
	Host     string
	Username string
	Password Secret
}

// Validate checks host and user name. The host must be as oci.ParseRegistry returns it.
func (r *Registry) Validate() error {
	if host, err := oci.ParseRegistry(r.Host); err != nil {
		return InvalidField("host", "%v", err)
	} else if host != r.Host {
		return InvalidField("host", "%.80q must be written as %s", r.Host, host)
	}
	return cmp.Or(validateRequiredName("username", r.Username), validateName("host", r.Host, MaxName))
}

// SetRegistryLoginRequest sets the login for an image registry.
type SetRegistryLoginRequest struct {
	Username string `json:"username" required:"true"`
	Password string `json:"password" required:"true" writeOnly:"true" doc:"password; stored encrypted and never returned"`
}
