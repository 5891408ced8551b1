package state

import (
	"reflect"

	"berth/state/memdb"
)

// Greet stores a text. The command and its table exist only in the next version of the tests of upgrades.
type Greet struct {
	Text string `cbor:"1,keyasint"`
}

// SinceVersion implements gate.Versioned.
func (*Greet) SinceVersion() uint64 { return Version }

var greetings = memdb.NewTable("greetings", func(g *Greet) []byte { return memdb.Key(g.Text) })

func (c *Greet) apply(t *entryTx) error {
	greetings.Put(t, c)
	return nil
}

func init() {
	const number = 489
	commandKinds[number], commandTypes[reflect.TypeFor[*Greet]()], auditActions[number] = forAdmins(&Greet{}), number, "greet"
	savedTables = append(savedTables, greetings)
	schema = memdb.NewSchema(savedTables, unsavedTables)
}
