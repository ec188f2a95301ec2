// Package assign decides which of an app's processes runs each task, and how many partitions the app's internal
// topics need ([NewLayout]).
//
// Spreading tasks evenly would be easy if they had no state. But a task with a large store must first restore it from
// its changelog, which can take an hour, and processes nothing meanwhile. If a third process joined an app and
// received its share of the tasks immediately, a third of the app would stall. So a task moves only once its state is
// in place. The design follows Kafka Streams: KIP-441 for warm-ups and KIP-429 for the handover.
//
// # Who calls it
//
// An app's processes form a consumer group. Each [Member] describes itself in its JoinGroup request: its capacity,
// the tasks it runs, and how much state it holds for each task. The group leader looks up the changelogs' end
// offsets, calls [Cooperative], and sends each member its [Share]. Within a process, [Assign] spreads the tasks over
// the workers. Workers share their local state, so they need only step 1 below.
//
// The package keeps no state between calls, so any member can be the next leader.
//
// # The algorithm
//
//  1. Balance. Each member has a quota of tasks in proportion to its capacity, and keeps its current tasks up to
//     that quota. The remaining tasks go to members with room, preferably to one that holds their state, and
//     otherwise in a way that spreads each sub-topology. This is the target assignment.
//  2. Wait for state. If a task's intended member lags by more than Goal.AcceptableLag and another member is caught
//     up, the caught-up member runs the task for now. The intended member receives a warm-up, which is a standby that
//     will later become the active task. Restores compete for a member's disk and network, so Goal.WarmUps limits
//     the number of warm-ups on each member. If no member holds the state, there is nothing to wait for.
//  3. Withhold. A task that should move but is still running on its previous member stays unassigned. That member
//     commits, closes the task and rejoins.
//  4. Place standbys. Each stateful task receives Goal.Standbys standbys on other members, preferably ones that
//     already hold its state.
//
// For example, A runs tasks 0 and 1, and B joins with an empty disk:
//
//	rebalance   reason                A runs   B runs   B's standbys
//	1           B has joined          0, 1              1 (warm-up)
//	2           B has caught up       0                 1
//	3           A has closed task 1   0        1
//
// Task 0 never stops. Task 1 stops only between the second and the third rebalance.
//
// # Invariants
//
//   - A task is never assigned to one member while another member owns it. If two members claim a task, the one with
//     the lower ID counts as its owner. A process that has dropped out of the group may still be running its tasks,
//     but the group rejects its commits.
//   - No member has both a task and its standby.
//   - With stable membership, repeated rebalances converge on a balanced assignment (TestCooperativeConverges).
//   - The result depends only on the arguments, and not on the order of the members.
//
// # Rejected designs
//
// Kafka Streams tells every member where every task runs. The coordinator stores all assignments in one record, which
// then grows with the square of the group, and exceeds the brokers' default limit at about 90 members. Here a member
// hears only about its own tasks and a few [Peers]. A process that must forward a query describes the group instead.
//
// The broker could assign partitions itself (KIP-848). But it knows neither which partitions form a task nor which
// process holds which state, and apps must also run on clusters without that protocol.
//
// Kafka Streams checks on its warm-ups by rebalancing every ten minutes. Here the restoring member requests a
// rebalance when it is ready, so tasks move sooner and no rebalance is wasted.
//
// To hand a task over in a single rebalance, members would have to close all their tasks before joining, because they
// can't know which ones will move. The second rebalance is the price of keeping the other tasks running.
//
// # Wire format
//
// Integers are unsigned varints.
//
//	joining:   version | capacity | asked | n | n × task | s | s × task | m | m × { task, restored } | build | plan | address | process | liveness
//	assigned:  version | copy of | gives up (0, 1) | n | n × task | s | s × { task, warm-up (0, 1) } | p | p × peer
//	peer:      member | process | workers | liveness
//	liveness:  address | token
//	task:      sub-topology | partition
//	address, build, plan, member, process, token, copy of:  length | bytes
package assign
