package snapshotfile

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"

	"berth/model"
)

func TestOpenTellsReadErrorFromEmptyFile(t *testing.T) {
	errDisk := errors.New("input/output error")
	if _, err := Open(iotest.ErrReader(errDisk)); !errors.Is(err, errDisk) {
		t.Errorf("Open of an unreadable file: got %v, want %v", err, errDisk)
	}

	if _, err := Open(strings.NewReader("")); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("Open of an empty file: got %v, want code %s", err, model.CodeInvalid)
	}
}
