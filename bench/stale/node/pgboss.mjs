// pg-boss: setup | load | work
import { PgBoss } from 'pg-boss'
import { dsn, untilTerm, work } from './driver.mjs'

const verb = process.argv[2]
const second = { superviseIntervalSeconds: 1, monitorIntervalSeconds: 1, maintenanceIntervalSeconds: 1 }
const boss = new PgBoss({ connectionString: dsn, schedule: false, supervise: verb === 'work', ...second })
boss.on('error', (error) => console.error('pg-boss:', error.message))
await boss.start()
if (verb === 'setup') {
  await boss.createQueue('job', { name: 'job', expireInSeconds: 15, retryLimit: 5 })
} else if (verb === 'load') {
  await boss.send('job', {}, { expireInSeconds: 15, retryLimit: 5 })
} else {
  await boss.work('job', { pollingIntervalSeconds: 0.5, includeMetadata: true }, ([job]) =>
    work({ attempt: job.retryCount }, { renew: () => boss.touch('job', { id: job.id, retryCount: job.retryCount }) }))
  await untilTerm()
}
await boss.stop({ graceful: false }).catch(() => {})
process.exit(0)
