package format0

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/state/memdb"
)

// Only the rows about GPUs have changed their shape. Two features are gone: the history of each card, and MIG slices
// that are created on demand.

const (
	devicesTable = "devices"
	cardsTable   = "cards" // the history of each card
)

// These are the CBOR keys of format 0.
const (
	deviceInfo        = 1
	deviceMIGProfiles = 20
	deviceSliceOrder  = 21
	deviceReviewAt    = 470

	infoUUID     = 1
	infoMIGStart = 15
	infoBoard    = 470 // a struct in format 0, and only the serial number since then

	boardSerial = 1

	cardUUID  = 1
	cardBoard = 6
)

// replaceNotice is the code of the notice that a card's history gave after repeated faults.
const replaceNotice = "replace"

// hasBoard reports whether an encoded gpu.Info has the struct of format 0 in place of the serial number.
func hasBoard(info encoded) bool {
	var board fields
	err := memdb.Unmarshal(fieldAt(info, infoBoard), &board)
	return err == nil && len(board) > 0
}

// convertDevices drops what belongs to the removed features, but keeps each GPU's serial number.
func convertDevices(t *tables) error {
	// The driver may not be able to read the serial number of a broken GPU. Then only the card's history has it.
	serials := map[string]encoded{} // by encoded UUID
	for _, card := range t.rows[cardsTable] {
		if serial := fieldAt(card, cardBoard, boardSerial); serial != nil {
			serials[string(fieldAt(card, cardUUID))] = serial
		}
	}
	delete(t.rows, cardsTable)

	for i, row := range t.rows[devicesTable] {
		converted, err := convertDevice(row, serials)
		if err != nil {
			return fmt.Errorf("convert table %s: %w", devicesTable, err)
		}
		t.rows[devicesTable][i] = converted
	}

	// This notice suggests a command that no longer exists. Nodes report permanent defects themselves.
	return editRows(t, devicesTable, func(d *gpu.Device) {
		d.Notices = slices.DeleteFunc(d.Notices, func(n gpu.Notice) bool { return n.Reason == replaceNotice })
	})
}

// convertDevice gives a device's row the shape of format 1. serials has the serial numbers from the cards' histories.
func convertDevice(row encoded, serials map[string]encoded) (encoded, error) {
	var device, info fields
	if err := memdb.Unmarshal(row, &device); err != nil {
		return nil, err
	}
	if err := memdb.Unmarshal(device[deviceInfo], &info); err != nil {
		return nil, err
	}

	serial := fieldAt(info[infoBoard], boardSerial)
	if serial == nil {
		serial = serials[string(info[infoUUID])]
	}
	delete(info, infoBoard)
	if serial != nil {
		info[infoBoard] = serial
	}

	delete(info, infoMIGStart)
	delete(device, deviceMIGProfiles)
	delete(device, deviceSliceOrder)
	delete(device, deviceReviewAt)

	convertedInfo, err := memdb.Marshal(info)
	if err != nil {
		return nil, err
	}
	device[deviceInfo] = convertedInfo
	return memdb.Marshal(device)
}
