package model

import (
	"time"

	"berth/model/oci"
)

// Registry holds the credentials for an image registry. The password is encrypted, and the API
// never returns it.
type Registry struct {
	Host        string       `json:"host" cbor:"1,keyasint" doc:"registry host, e.g. ghcr.io or registry.lab:5000"`
	Username    string       `json:"username" cbor:"2,keyasint"`
	Password    SealedSecret `json:"-" cbor:"3,keyasint"`
	CreatedAt   time.Time    `json:"created_at" cbor:"4,keyasint"`
	UpdatedAt   time.Time    `json:"updated_at" cbor:"5,keyasint"`
	ModifyIndex uint64       `json:"modify_index" cbor:"6,keyasint"`
}

// RegistryLogin holds a registry's credentials in plaintext, for a node that's pulling an image.
type RegistryLogin struct {
	Host     string
	Username string
	Password Secret
}

// Validate checks the host and username. The host must be in the form that oci.ParseRegistry returns.
func (r *Registry) Validate() error {
	host, err := oci.ParseRegistry(r.Host)
	if err != nil {
		return InvalidField("host", "%v", err)
	}
	if host != r.Host {
		return InvalidField("host", "%.80q must be written as %s", r.Host, host)
	}

	if err := validateRequiredName("username", r.Username); err != nil {
		return err
	}
	return validateName("host", r.Host, MaxName)
}

// SetRegistryLoginRequest sets the credentials for an image registry.
type SetRegistryLoginRequest struct {
	Username string `json:"username" required:"true"`
	Password string `json:"password" required:"true" writeOnly:"true" doc:"password; stored encrypted and never returned"`
}
