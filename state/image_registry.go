package state

import (
	"iter"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// registries holds the credentials for image registries, keyed by canonical host name. Passwords are encrypted, both in
// the log and in snapshots.
var registries = memdb.NewTable("registries", func(r *model.Registry) []byte { return memdb.Key(r.Host) })

// SetRegistry creates or replaces the credentials for a registry.
type SetRegistry struct {
	Host     string             `cbor:"1,keyasint"`
	Username string             `cbor:"2,keyasint"`
	Password model.SealedSecret `cbor:"3,keyasint"`
}

func (c *SetRegistry) apply(t *entryTx) error {
	host, err := oci.ParseRegistry(c.Host)
	if err != nil {
		return model.InvalidField("host", "%v", err)
	}

	registry := &model.Registry{
		Host:        host,
		Username:    c.Username,
		Password:    c.Password,
		CreatedAt:   t.at,
		UpdatedAt:   t.at,
		ModifyIndex: t.index,
	}
	if err := registry.Validate(); err != nil {
		return err
	}
	if len(c.Password.Ciphertext) == 0 {
		return model.InvalidField("password", "is required")
	}

	if old := registries.Get(t, "id", registry.Host); old != nil {
		registry.CreatedAt = old.CreatedAt
	}

	registries.Put(t, registry)
	t.result.Object = registry.Host
	t.addEvent(model.Event{
		Type:    "registry.set",
		Object:  registry.Host,
		Message: "credentials for registry " + registry.Host + " set (user " + registry.Username + ")",
	})
	return nil
}

// RemoveRegistry deletes the credentials for a registry.
type RemoveRegistry struct {
	Host string `cbor:"1,keyasint"`
}

func (c *RemoveRegistry) apply(t *entryTx) error {
	old := t.view().Registry(c.Host)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "no credentials stored for registry %.80q", c.Host)
	}

	registries.Delete(t, old)
	t.result.Object = old.Host
	t.addEvent(model.Event{
		Type:    "registry.removed",
		Object:  old.Host,
		Message: "credentials for registry " + old.Host + " removed",
	})
	return nil
}

// Registry returns the credentials for a registry, or nil if there are none. host doesn't have to be canonical.
func (v View) Registry(host string) *model.Registry {
	name, err := oci.ParseRegistry(host)
	if err != nil {
		return nil
	}
	return registries.Get(v.txn, "id", name)
}

// Registries returns the credentials for all registries, sorted by host.
func (v View) Registries() iter.Seq[*model.Registry] { return registries.Scan(v.txn, "id") }
