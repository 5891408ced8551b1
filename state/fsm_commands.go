package state

import (
	"maps"
	"reflect"
	"slices"

	"berth/model"
)

// Command is a change to the state. The encoded struct is the body of a log entry.
type Command interface {
	// apply changes the state, or returns the reason why the command is rejected. A rejected command's writes are
	// rolled back.
	apply(tx *entryTx) error
}

// Type is the number that identifies a command in the log. A number never changes its meaning and is never reused, so a
// command with new semantics needs a new number.
type Type uint16

// checkNewID rejects the ID for a new object if it's empty or already in use. existing is the row that has this ID, or
// nil if there is none. The leader generates IDs, and a duplicate would overwrite the other object's row.
func checkNewID[T any](kind, id string, existing *T) error {
	if id == "" || existing != nil {
		return model.Errorf(model.CodeConflict, "%s ID %q is empty or already in use", kind, id).Advise("Try again")
	}
	return nil
}

// commandKind describes a command type: the Go type of its body, and the check for who may use it.
type commandKind struct {
	body   reflect.Type
	access func(*entryTx) error
}

// forSystem describes a command that only berthd itself may propose, for example from one of the leader's loops.
func forSystem(c Command) commandKind {
	return commandKind{reflect.TypeOf(c), (*entryTx).requireSystem}
}

// forAdmins describes a command that requires cluster admin rights.
func forAdmins(c Command) commandKind {
	return commandKind{reflect.TypeOf(c), (*entryTx).requireAdmin}
}

// forAll describes a command that any caller may send, because its apply method checks permissions itself.
func forAll(c Command) commandKind {
	return commandKind{reflect.TypeOf(c), func(*entryTx) error { return nil }}
}

// commandKinds lists every command by its permanent number.
var commandKinds = map[Type]commandKind{
	1:  forSystem(&InitCluster{}),
	2:  forSystem(&RaiseVersion{}),
	3:  forSystem(&Tick{}),
	4:  forAdmins(&UpdateCluster{}),
	5:  forSystem(&FoldHistory{}),
	6:  forSystem(&LoadSnapshot{}),
	7:  forAdmins(&RestoreSnapshot{}),
	8:  forSystem(&RaiseIncarnation{}),
	9:  forAdmins(&ResetClock{}),
	10: forAll(&CreateWorkspace{}),
	11: forAll(&UpdateWorkspace{}),
	12: forAll(&ArchiveWorkspace{}),
	13: forAll(&DeleteWorkspace{}),
	14: forAll(&BlockUser{}),
	15: forAll(&SetMember{}),
	16: forAll(&RemoveMember{}),
	17: forAll(&CreateProject{}),
	18: forAll(&UpdateProject{}),
	19: forAll(&DeleteProject{}),
	20: forAdmins(&PutTemplate{}),
	21: forAdmins(&DeleteTemplate{}),
	22: forSystem(&InstallTemplates{}),
	30: forAll(&CreateInstance{}),
	31: forAll(&StartInstance{}),
	32: forAll(&StopInstance{}),
	33: forAll(&RestartInstance{}),
	34: forAll(&DeleteInstance{}),
	40: forSystem(&PlaceRuns{}),
	41: forAll(&StartExternal{}),
	42: forAll(&RenewExternal{}),
	43: forAll(&EndExternal{}),
	44: forSystem(&RenewLeases{}),
	45: forSystem(&ExpireLeases{}),
	46: forAll(&StartStep{}),
	47: forAll(&EndStep{}),
	48: forAdmins(&SetModelPrice{}),
	49: forAdmins(&RemoveModelPrice{}),
	50: forAll(&Report{}),
	51: forSystem(&SetReachable{}),
	52: forSystem(&AdmitNode{}),
	53: forSystem(&IdentifyNode{}),
	54: forAdmins(&CordonNode{}),
	55: forAdmins(&DrainNode{}),
	56: forAdmins(&FenceNode{}),
	57: forAdmins(&RemoveNode{}),
	58: forAdmins(&ReapOrphan{}),
	59: forAdmins(&AdoptOrphan{}),
	60: forAll(&RemoveVolume{}),
	61: forAll(&KeepVolume{}),
	70: forAdmins(&SetRegistry{}),
	71: forAdmins(&RemoveRegistry{}),
	72: forAdmins(&SetImageNames{}),
	80: forAdmins(&SetPrice{}),
	81: forAdmins(&RemovePrice{}),
	82: forSystem(&PriceRuns{}),
	90: forAdmins(&CreateToken{}),
	91: forAdmins(&RevokeToken{}),
	92: forAll(&CreateKey{}),
	93: forAll(&RotateKey{}),
	94: forAll(&RevokeKey{}),
	95: forSystem(&NoteKeyUse{}),
	96: forAll(&SetSecret{}),
	97: forAll(&RemoveSecret{}),

	100: forAll(&SetWorkspaceImageNames{}),

	106: forAdmins(&ClearDevice{}),
	107: forAdmins(&ForgetDevice{}),

	112: forAll(&AddAuthorizedKey{}),
	113: forAll(&RemoveAuthorizedKey{}),

	124: forAll(&KeepInstance{}),
	125: forAdmins(&AcceptNode{}),

	131: forSystem(&EvictRuns{}),

	135: forAll(&UpdateInstance{}),
	136: forAdmins(&ResetNodeKey{}),
	137: forAll(&StoreAnswer{}),

	170: forAll(&CreateReservation{}),
	171: forAll(&DeleteReservation{}),
	172: forAll(&UpdateReservation{}),

	210: forAll(&TransferInstance{}),
	211: forAll(&TransferVolumeOwnership{}),
	215: forAll(&PruneJobs{}),
	216: forSystem(&LiftRetention{}),

	220: forAll(&AddTarget{}),
	221: forAll(&RemoveTarget{}),
	222: forAll(&TestTarget{}),
	223: forSystem(&RecordDelivery{}),

	450: forAll(&DrainDevice{}),
	451: forAll(&EnableDevice{}),

	460: forAdmins(&RepairDevice{}),
	461: forAdmins(&CancelRepair{}),

	500: forAdmins(&SetNodeRole{}),
	501: forSystem(&PromoteNode{}),
	502: forSystem(&DemoteNode{}),

	530: forAdmins(&UpdateNode{}),
	630: forSystem(&ChargeRuns{}),

	640: forAdmins(&RemoveUser{}),
	641: forAll(&EnterInstance{}),
	642: forSystem(&SignOut{}),
	643: forAdmins(&ReinstateUser{}),
	644: forAdmins(&SetProviderRole{}),
	645: forAll(&RecordDenial{}),

	650: forAll(&MoveVolume{}),
	651: forSystem(&EndMove{}),
	652: forAll(&BackUpVolume{}),
	653: forSystem(&EndBackup{}),
	654: forSystem(&MarkBackupDamaged{}),
	655: forAll(&RemoveBackup{}),
	656: forSystem(&ForgetBackup{}),
	657: forAll(&RestoreVolume{}),
	658: forAll(&ShowBackup{}),
	659: forSystem(&UpdateBackups{}),
	661: forSystem(&OutdateBackups{}),

	700: forAdmins(&WithdrawImage{}),
	701: forAdmins(&ReinstateImage{}),
	702: forSystem(&FinishSetup{}),

	710: forSystem(&LoseBucket{}),
	711: forSystem(&BeginRecovery{}),
	712: forSystem(&ReplaceNamesake{}),
	713: forSystem(&EndRecovery{}),
	714: forAdmins(&RestoreNode{}),
	715: forSystem(&AdoptBackup{}),
	716: forSystem(&DropBackups{}),
	717: forSystem(&EndStoreRead{}),
	718: forSystem(&RecordSnapshot{}),
	719: forSystem(&RereadBucket{}),

	970: forAll(&ClearCaches{}),

	1000: forAll(&WakeService{}),
	1001: forAll(&SleepService{}),
	1007: forSystem(&AnnounceOutage{}),

	1140: forSystem(&SealVariables{}),
}

// newCommand returns an empty command of the given type, or nil if the type is unknown.
func newCommand(t Type) Command {
	if kind, ok := commandKinds[t]; ok {
		return reflect.New(kind.body.Elem()).Interface().(Command)
	}
	return nil
}

// commandTypes is the reverse of commandKinds.
var commandTypes = func() map[reflect.Type]Type {
	types := map[reflect.Type]Type{}
	for _, t := range slices.Sorted(maps.Keys(commandKinds)) {
		types[commandKinds[t].body] = t
	}
	return types
}()

// typeOf returns the number that identifies a command in the log.
func typeOf(cmd Command) Type { return commandTypes[reflect.TypeOf(cmd)] }
