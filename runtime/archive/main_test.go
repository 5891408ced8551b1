package archive

import (
	"os"
	"testing"

	"berth/test/support/testenv"
)

func TestMain(m *testing.M) {
	testenv.Isolate() // the tests depend on the umask
	os.Exit(m.Run())
}
