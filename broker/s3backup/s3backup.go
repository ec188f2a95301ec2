// Package s3backup lets a broker back up to Amazon S3 and compatible servers, and restore from them. It is a separate
// package so that other programs don't have to link the AWS SDK. Import it to enable URLs of the form
// s3://BUCKET/PREFIX in broker.BackupSettings and broker.RestoreSettings:
//
//	import _ "github.com/leatlog/leat/broker/s3backup"
//
// Credentials and the region come from the same places as for the AWS CLI: the environment, the shared configuration
// files, or the role of the container or machine. For a server other than Amazon's, set AWS_ENDPOINT_URL. The server
// must support conditional writes (If-None-Match).
//
// A backup needs the permissions s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject. With
// s3:GetBucketVersioning, it also reports a bucket that would keep erased keys. A restore that doesn't take the backup
// over needs only the first two.
package s3backup

import _ "github.com/leatlog/leat/internal/bucket/s3bucket" // registers the scheme s3
