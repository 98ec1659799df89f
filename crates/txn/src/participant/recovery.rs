//! Rebuilds the records and the locks of a new leader from its applied state and its log.

use std::collections::BTreeMap;

use super::{Participant, record::Record};
use crate::{Command, Host, Installed, Prepared, TxnFault};

impl Participant {
    /// Takes over the parts that are prepared in the applied state, or in the entries after it.
    pub(crate) fn begin_term(&mut self, unapplied: Vec<(u64, Command)>, host: &mut impl Host) {
        let view = host.view();
        let (mut locked, mut stages) = (BTreeMap::new(), view.stages.clone());
        let resumes = !view.planted.is(TxnFault::AbandonInstalls);
        for Prepared { prepare, footprint, installed, .. } in view.prepared.iter() {
            locked.insert(prepare.txn, (prepare.clone(), footprint.clone()));
            let timer = (!prepare.is_coordinators()).then(|| view.resend_timer());
            let installing = installed.filter(|_| resumes).map(Record::Installing);
            self.records.insert(prepare.txn, installing.unwrap_or(Record::Prepared { timer }));
        }
        let mut last_of_owner = BTreeMap::new();
        for (index, command) in unapplied {
            match command {
                Command::Stage { request, has_outline } => {
                    stages.add(index, &request, has_outline);
                }
                Command::Prepare(prepare) => {
                    // The owner was free again, so its earlier part is resolved or refused.
                    if let Some(txn) = last_of_owner.insert(prepare.owner, prepare.txn)
                        && locked.get(&txn).is_some_and(|(it, _)| it.owner == prepare.owner)
                    {
                        locked.remove(&txn);
                        self.records.remove(txn);
                    }
                    self.records.insert(prepare.txn, Record::Preparing { index });
                    let footprint = stages.footprint(prepare.txn, prepare.writes.staged_chunks);
                    // An earlier `Prepare` of this id was resolved or refused.
                    locked.insert(prepare.txn, (prepare, footprint));
                }
                Command::Install { txn, commit_ts, step } if resumes => {
                    let installed = Installed { commit_ts, steps: step.saturating_add(1) };
                    self.records.insert(txn, Record::Installing(installed));
                }
                Command::Resolve { txn, commit_ts } => {
                    locked.remove(&txn);
                    self.records.insert(txn, Record::Resolving { index, commit_ts });
                }
                _ => {}
            }
        }
        for (prepare, footprint) in locked.into_values() {
            host.locks().restore(*prepare, footprint);
        }
    }
}
