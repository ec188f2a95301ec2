// Package tenants tests that an app's user can't steer an administrator's commands.
//
// The user of the app "shop" forges what it can write: its plan topic, its entity's catalog, its checkpoints, its dead
// letters and a savepoint. An administrator then runs every command for that app. Whatever a command makes of the forgery,
// it must not read or change anything that the user couldn't, and must not print the user's shell code as a command.
//
// The checks share no code with the rules that they test. They see the administrator's requests on the wire, and compare
// them with the user's ACLs. docs/contributing/tenants.md shows how to run and extend the tests.
package tenants
