// Package assign decides which process of an app runs which task, and how many partitions the internal topics of the
// app have ([NewLayout]).
//
// Spreading tasks evenly would be easy if they had no state. But a task with a large store must first restore it from its
// changelog, which can take an hour, and it processes nothing meanwhile. If a third process joins an app with two, and gets
// its third of the tasks at once, then adding a process stops a third of the app. So a task moves only when its state is
// already there. The ideas are those of Kafka Streams: KIP-441 for warm-ups and KIP-429 for the handover.
//
// # Who calls it
//
// The processes of an app are the members of a consumer group. Each one describes itself in its JoinGroup request ([Member]):
// its capacity, the tasks that it runs, and how much state it has of each task. The leader of the group looks up the ends
// of the changelogs, calls [Cooperative], and sends each member its [Share]. Within a process, [Assign] spreads the tasks over
// the workers. They share their stores, so that needs only step 1 below.
//
// The package remembers nothing between two calls. All that it knows comes from the members, so any of them can be the next leader.
//
// # The algorithm
//
//  1. Balance. Each member gets a number of tasks in proportion to its capacity. It keeps the tasks that it runs up to that
//     number. The other tasks go to members with room, preferably to one that has their state, and otherwise so that each
//     sub-topology is spread. This is where the tasks should be in the end.
//  2. Wait for state. If the member of a task lags by more than Goal.AcceptableLag and another one does not, the task runs on
//     that other one for now. The intended member gets a warm-up: a standby that is meant to become the task. Goal.WarmUps limits
//     their number, because restoring loads the brokers. If no member has the state, there is nothing to wait for.
//  3. Withhold. A task that should move, but still runs on its old member, is given to no member. The old member commits and closes
//     it, and then joins again.
//  4. Place standbys. Each task with state gets Goal.Standbys copies on other members, preferably where a copy already is.
//
// For example, A runs tasks 0 and 1, and B joins with an empty disk:
//
//	rebalance   reason                A runs   B runs   B follows
//	1           B has joined          0, 1              1 (warm-up)
//	2           B has caught up       0                 1
//	3           A has closed task 1   0        1
//
// Task 0 never stops. Task 1 stops only between the second and the third rebalance.
//
// # Invariants
//
//   - A task is never given to a member while another member reports that it runs it, unless both do. Then the first by id counts
//     as its owner. A process that has dropped out of the group reports nothing and may still run its tasks. That is not solved
//     here: the group refuses its commits.
//   - No member runs and follows the same task.
//   - If the members stay the same, repeated rebalances end in an even assignment that no longer changes
//     (TestCooperativeConverges).
//   - The result depends only on the arguments, and not on the order of the members.
//
// # Rejected designs
//
// The broker could assign partitions itself (KIP-848). But it knows neither which partitions form a task nor which process has
// which state, and an app must also run on clusters without that protocol.
//
// Kafka Streams finds out whether a warm-up has caught up by rebalancing every ten minutes. Here the member that restores asks
// for a rebalance when it is ready, so tasks move sooner and no rebalance is in vain.
//
// Handing a task over in one rebalance would require that all members close all tasks before they join, because they cannot
// know which ones will move. The second rebalance is the price for letting the other tasks run.
//
// # Messages
//
// The members and the leader exchange bytes. Integers are unsigned varints.
//
//	joining:   version | capacity | asked | n | n × task | s | s × task | m | m × { task, restored } | address | process | liveness
//	assigned:  version | copy of | gives up (0, 1) | n | n × task | s | s × { task, warm-up (0, 1) } | m | m × { address, n | n × task, s | s × task } | p | p × peer
//	peer:      member | process | workers | liveness
//	liveness:  address | token
//	task:      sub-topology | partition
//	address, member, process, token, copy of:  length | bytes
package assign
