package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// A command writes only the rows that it's about. Its consequences for other rows are handled afterward in the same log
// entry, so that no command can forget them. Examples are starting the jobs that waited for a finished one, and
// stopping the remaining ranks of a gang (a job that runs as several instances, its ranks, which start and end as one).
//
// This happens in two steps. While the command runs, noteWrite sees every write and adds the affected objects to the
// work lists. Once the command has succeeded, followUp runs a series of passes that work through those lists.
//
// To add a pass, give it a list in workLists, fill the list from noteWrite, and call the pass from followUp, after
// every pass that can add to its list.

// workLists records what a log entry still has to bring up to date. It's embedded in entryTx, and lives only as long
// as that transaction.
//
// An ID on a list only means "look at this again": each pass rereads the rows and decides for itself. An extra ID is
// therefore harmless, which is why withSavepoint can leave most lists alone when it rolls back.
type workLists struct {
	// changedNodes holds each node for which a row was written: its own, or that of one of its devices, runs, volumes,
	// backups or reservations. advanceRepairs reads the list, and View.ChangedNodes reports it after the entry.
	changedNodes []string

	// withdrawnStarts holds the instances that may be about to start with a withdrawn image. runRules.add and
	// withdrawImage fill it for cancelWithdrawnStarts.
	withdrawnStarts idQueue

	// The next six lists are for updateJobs.

	// gangEndingRuns holds the runs whose stop or end also ends their gang. runRules.put fills it. Unlike the IDs on
	// the other lists, these aren't checked again, so a rollback must remove them.
	gangEndingRuns []string
	// staleGangs holds the gangs that were just deleted, or that had a rank written.
	staleGangs idQueue
	// unfundedJobs holds the pending jobs that can't start because their own budget is too low.
	unfundedJobs idQueue
	// staleArrays holds the arrays that were written, or that had a task written.
	staleArrays []string
	// staleDependents holds the instances whose dependencies may have changed state.
	staleDependents idQueue
	// abandonedSetups holds the setup jobs that a job has stopped waiting for.
	abandonedSetups idQueue

	// staleJobs holds the jobs that may have finished or started again, for retentionRules.updateAll.
	staleJobs idQueue

	// staleImages holds the digests of the images that an instance or backup no longer needs, for dropReplacedImages.
	staleImages idQueue

	// grown describes the rows that were added or became larger, for checkSpace. A few commands also list a row that
	// doesn't exist yet, because the row will be created later, when it's too late to reject it.
	grown []spaceUse

	// staleGuarantees holds the workspaces whose guaranteed GPUs may now cover a different set of runs, for
	// applyGuarantees.
	staleGuarantees []string

	// staleWarnings holds the nodes whose runs may need different stop warnings, for updatePlaceWarnings.
	staleWarnings []string

	// deletedRows holds the deleted instances, volumes and reservations. No pass reads it. It lets the entry's
	// notifications and event records name objects that are gone (see announceState).
	deletedRows []any
}

// noteWrite is called after every write. It updates the derived tables right away, and fills the work lists for
// followUp. oldRow is nil for an insert, and newRow is nil for a delete.
//
// Each note method that it calls is defined next to the pass that it feeds. The trailing comments below name the lists
// that each one fills.
func (t *entryTx) noteWrite(table memdb.AnyTable, oldRow, newRow any) {
	grown := updateDerived(t.Txn, oldRow, newRow) // has an empty kind unless the row takes more of a quota

	// List the quotas that this write takes more of, so that checkSpace can reject the entry if it exceeds one. Usage
	// and ledger rows are exempt: they record costs that were already incurred, and a quota must never prevent that.
	exempt := table == billing.UsageSums || table == billing.Ledger
	if grown.kind != "" && !exempt && !slices.Contains(t.grown, grown) {
		t.grown = append(t.grown, grown)
	}

	switch table {
	case instances:
		before := rowAs[model.Instance](oldRow)
		after := rowAs[model.Instance](newRow)
		t.dependencies.noteInstance(before, after)                // staleDependents and abandonedSetups
		t.instances.noteInstance(before, after)                   // staleGangs, unfundedJobs and staleArrays
		t.noteImageUse(neededDigest(before), neededDigest(after)) // staleImages
		t.retention.noteInstance(cmp.Or(after, before))           // staleJobs
	case volumes:
		t.retention.noteVolume(rowAs[model.Volume](oldRow), rowAs[model.Volume](newRow)) // staleJobs
	case backups:
		before := rowAs[model.Backup](oldRow)
		after := rowAs[model.Backup](newRow)
		t.noteImageUse(imageOfBackup(before), imageOfBackup(after)) // staleImages
	}

	t.noteGuaranteeChange(oldRow, newRow) // staleGuarantees
	t.noteWarningChange(oldRow, newRow)   // staleWarnings

	if newRow == nil && (table == instances || table == volumes || table == reservations) {
		t.deletedRows = append(t.deletedRows, oldRow)
	}

	// A row can move from one node to another, which changes both nodes.
	t.noteNodeChange(oldRow)
	t.noteNodeChange(newRow)
}

// followUp runs the passes that follow every successful command. If it returns an error, the command is rejected and
// everything is rolled back.
//
// The passes' own writes go through noteWrite too, but each pass runs only once, and whatever is added to its list
// later is dropped with the transaction. So the passes that stop or start runs (1 to 4) come first, and those that
// only derive something from the outcome (5 to 9) come last. The comments explain each ordering constraint.
func (t *entryTx) followUp() error {
	// 1. Cancel the volume moves and restores that can no longer succeed, for example because the target node was
	// removed. This pass has no list: it checks every move in progress.
	//
	// This pass ends the run that was waiting for the volume. That can clear the way for a repair (2), restart the
	// instance with a withdrawn image (3), or end a gang or job (4), so it comes before those passes.
	t.volumes.cancelObsoleteMoves()

	// 2. Move each GPU repair to its next step if nothing is in the way anymore, and update the drains that repairs
	// put on GPUs and nodes.
	//
	// This pass stops runs once a repair's deadline has passed, so it comes before pass 4, which stops the rest of
	// their gangs.
	t.devices.advanceRepairs()

	// 3. Stop the instances that are about to start with a withdrawn image.
	//
	// This must precede pass 4. Otherwise that pass would create more tasks for an array that uses the image, and
	// wouldn't propagate these stops to gangs and dependent jobs.
	t.instances.cancelWithdrawnStarts()

	// 4. Bring gangs, arrays and dependent jobs up to date, and stop the jobs that have used up their budget. Each of
	// these can affect the others, so updateJobs loops until all six of its lists are empty.
	t.instances.updateJobs()

	// 5. Start the retention timer of each job that has finished, and clear it for each job that has started again.
	//
	// This follows pass 4, which decides whether a gang, array or dependent job has finished.
	t.retention.updateAll()

	// 6. Drop the old versions of replaced images that nothing needs anymore, and record the last use of setup images.
	//
	// This follows pass 5, because a job needs its image until that pass sets the job's EndedAt.
	t.dropReplacedImages()

	// 7. Reject a user's command if it exceeds a metadata quota. This is the only pass that can fail.
	//
	// This follows passes 4 to 6 so that it sees the final totals: 4 adds and removes rows, 5 moves jobs into or out of
	// the history quota, and 6 frees space. Passes 8 and 9 add no rows, so they can't exceed a quota.
	if err := t.checkSpace(); err != nil {
		return err
	}

	// 8. Decide which runs fall within their workspace's GPU guarantee.
	//
	// This follows passes 1 to 4, because a run that they stop or end can free part of the guarantee for another run.
	t.runs.applyGuarantees()

	// 9. Add, change or withdraw the warnings that a run will be stopped by a drain or because its node is unreachable.
	//
	// This follows pass 2, which changes drains. It also follows the other passes that stop runs (1 to 4), so that a
	// run that's already stopping isn't warned. It doesn't depend on pass 8.
	t.runs.updatePlaceWarnings()

	return nil
}
