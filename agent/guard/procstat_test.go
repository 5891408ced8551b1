package guard

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReadStat(t *testing.T) {
	stat, err := ReadStat(os.Getpid())
	session, _ := unix.Getsid(0)
	if err != nil || stat.Parent != os.Getppid() || stat.Session != session || stat.Start == 0 || stat.Zombie {
		t.Errorf("%+v, %v", stat, err)
	}
}
