package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

// paddedProfileBytes is the size of a stored value in the growth workload. The job repeats each profile until it has this
// size. Stores aren't compressed but changelogs are, so the broker needs little of the disk.
const paddedProfileBytes = 2000

// growingJob is a job whose output is watched for stalls.
type growingJob struct {
	*containedJob
	longestStall time.Duration
	// killPause is the time from the kill until every partition had new output.
	killPause time.Duration
	peakDisk  int64
}

// growth is a workload whose state grows to many times the container's memory. It then kills the process during
// updates, and updates every key once more, which also checks every stored value. It continues until merges have replaced
// all files that existed when the state reached its full size.
func growth(ctx context.Context, t *trial) error {
	t.data = newDataset(profilesJob, t.batchRecords, int(t.gigabytes*1e9/paddedProfileBytes))
	contained, err := t.newContainedJob(ctx, paddedVariant)
	if err != nil {
		return err
	}
	j := &growingJob{containedJob: contained}
	if err := errors.Join(j.container.limit(containerBytes), j.launch(ctx)); err != nil {
		return err
	}
	if err := j.step(ctx, "growth-load", j.everyKey(0)); err != nil {
		return err
	}
	unmerged, err := j.runFiles()
	if err != nil {
		return err
	}
	if err := j.saveFigure("growth-size", float64(totalSize(unmerged))/1e9); err != nil {
		return err
	}
	tenth := len(t.data.blocks)/10 + 1
	if err := j.killDuring(ctx, j.nextBacklog(tenth/2+1)); err != nil {
		return err
	}
	if err := j.step(ctx, "growth-update", j.inputs(t.data.blocks)); err != nil {
		return err
	}
	for {
		current, err := j.runFiles()
		if err != nil {
			return err
		}
		maps.DeleteFunc(unmerged, func(name string, _ int64) bool { return current[name] == 0 })
		if len(unmerged) == 0 {
			break
		}
		fmt.Fprintf(t.log, "         %.1f GB have yet to be merged\n", float64(totalSize(unmerged))/1e9)
		if err := j.follow(ctx, j.nextBacklog(tenth), nil); err != nil {
			return err
		}
	}
	return errors.Join(
		j.saveFigure("growth-disk", float64(j.peakDisk)/1e9),
		j.saveFigure("growth-kill", j.killPause.Seconds()),
		j.saveFigure("growth-stall", j.longestStall.Seconds()))
}

// runFiles returns the sizes of the files that hold the stores' runs.
func (j *growingJob) runFiles() (map[string]int64, error) {
	files, err := fileSizes(j.stateDir(0))
	maps.DeleteFunc(files, func(name string, _ int64) bool { return filepath.Base(name) != "tables" })
	return files, err
}

// step processes inputs, and saves the rate in a row.
func (j *growingJob) step(ctx context.Context, row string, inputs []input) error {
	j.row = row
	return j.record(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
		return j.metered(j.engine, func() (sample, float64, error) {
			start := time.Now()
			err := j.follow(ctx, inputs, nil)
			took := time.Since(start)
			records := float64(countRecords(inputs))
			return spread(records/took.Seconds(), nil, took), records, err
		})
	})
}

// killDuring processes inputs, and kills and restarts the process halfway through.
func (j *growingJob) killDuring(ctx context.Context, inputs []input) error {
	return j.follow(ctx, inputs, func() error {
		j.engine.kill()
		return j.launch(ctx)
	})
}

// follow processes inputs, notes the pauses in each output partition, and verifies the output. If kill isn't nil, follow calls
// it once half of the input is committed.
func (j *growingJob) follow(ctx context.Context, inputs []input, kill func() error) error {
	tx, err := j.begin(ctx)
	if err != nil {
		return err
	}
	if err := j.feed(ctx, tx, inputs); err != nil {
		return err
	}
	ends, err := j.out.ends(ctx, committed)
	if err != nil {
		return err
	}
	if err := tx.commit(ctx); err != nil {
		return err
	}
	half := j.fed - countRecords(inputs)/2
	advanced := slices.Repeat([]time.Time{time.Now()}, partitions) // when each partition last had new output
	var killed time.Time
	for done := false; !done; time.Sleep(100 * time.Millisecond) {
		var offsets int64
		offsets, done, err = j.committedInput(ctx)
		if err != nil {
			return err
		}
		newEnds, err := j.out.ends(ctx, committed)
		if err != nil {
			return err
		}
		for p := range partitions {
			if newEnds[p] > ends[p] {
				j.notePause(p, advanced[p], killed, offsets)
				advanced[p] = time.Now()
				ends[p] = newEnds[p]
			}
		}
		files, err := fileSizes(j.stateDir(0))
		if err := errors.Join(err, j.engine.err()); err != nil {
			return err
		}
		j.peakDisk = max(j.peakDisk, totalSize(files))
		if kill != nil && killed.IsZero() && offsets >= half {
			killed = time.Now()
			if err := kill(); err != nil {
				return err
			}
			// Skip what the old process has written, and the marker that ends its last transaction.
			if ends, err = j.out.ends(ctx, written); err != nil {
				return err
			}
			for p := range ends {
				ends[p]++
			}
		}
	}
	_, err = j.await(ctx, j.patience, func(int64) {})
	return err
}

// notePause records that a partition has new output, after having had none since a given time.
func (j *growingJob) notePause(partition int, since, killed time.Time, offsets int64) {
	if since.Before(killed) {
		j.longestStall = max(j.longestStall, killed.Sub(since))
		j.killPause = max(j.killPause, time.Since(killed))
		return
	}
	pause := time.Since(since)
	j.longestStall = max(j.longestStall, pause)
	if j.verbose && pause > 3*time.Second {
		fmt.Fprintf(j.log, "         %s: partition %d had no output for %.1f s, after %d records\n",
			time.Now().Format(time.TimeOnly), partition, pause.Seconds(), offsets)
	}
}
