// Package releases tests that today's code continues every kind of app that a release has stored.
//
// Each directory in testdata belongs to a release. Its apps.go.txt defines the apps with that release's API, and its
// archives hold what they and the release's broker stored. The apps were stopped in the middle of their input, with
// something in each store. The test opens that data with the same apps, ported to today's API, and sends the rest of
// the input. It then compares everything that both versions wrote with the results of plain loops over the input.
//
// The recordings contain the input, and names such as "releases.Order". So don't change the input, and don't rename this
// package, its types, or anything that an app stores. To cover another operator, add an app.
//
// docs/contributing/recordings.md shows how to record a release.
package releases
