//! Lone statements with several transactions: an online index build, and `COPY` in batches.

use std::{future::pending, mem, pin::pin, rc::Rc};

use palisade_sql_plan::{
    copy::{CopyData, RecordFinder},
    logical::Action,
    syntax::ast::{self, BuildPhase, BuildStep, Ddl},
    system::Progress,
};
use palisade_sql_values::error::{Code, Field, Result};

use super::{
    answer::{CopyHeader, Output},
    block::until,
    paused::Stop,
    state::{Completion, Session},
    statement::{Portal, Statement},
};

/// A batch of `COPY` also ends at this size.
const BATCH_BYTES: usize = 16 << 20;

fn portal_of(step: BuildStep) -> Portal {
    let syntax = ast::Statement::Ddl(String::new(), Rc::new(Ddl::Build(step)));
    Statement::new(Rc::new(syntax), String::new()).into()
}

impl Session {
    /// After an error, it tries to drop the index. If that fails too, the index stays invalid.
    pub(super) async fn build_index(
        &mut self,
        mut step: BuildStep,
        output: &mut impl Output,
        mut stop: Stop<'_>,
    ) -> Result<()> {
        let reporter = self.store.shared.reporter(self.catalog.keys.0, self.values.process_id());
        let error = loop {
            reporter.report(Progress {
                table: step.table,
                index: Some(step.index),
                rows: step.rows,
                bytes: 0,
            });
            match self
                .run(portal_of(step.clone()), None, output, true, stop.as_mut())
                .await
                .map(|it| it.next)
            {
                Ok(Some(next)) => step = next,
                Ok(None) => return Ok(()),
                // Each step may be repeated.
                Err(error) if error.code == Code::CompletionUnknown => self.end(false),
                Err(error) => break error,
            }
        };
        self.end(false);
        let abandon = portal_of(BuildStep { phase: BuildPhase::Abandon, ..step });
        _ = self.run(abandon, None, output, true, pin!(pending())).await;
        Err(error)
    }

    pub(super) async fn copy_in_batches(
        &mut self,
        portal: &Portal,
        batch_rows: usize,
        output: &mut impl Output,
        stop: Stop<'_>,
    ) -> Result<Completion> {
        let mut progress = Progress::default();
        match self.copy_batches(portal, batch_rows, &mut progress, output, stop).await {
            Ok(()) => Ok(Completion::of(format!("COPY {}", progress.rows))),
            Err(error) => Err(error.with(
                Field::Hint,
                format_args!("Earlier batches have committed {} rows.", progress.rows),
            )),
        }
    }

    async fn copy_batches(
        &mut self,
        portal: &Portal,
        batch_rows: usize,
        progress: &mut Progress,
        output: &mut impl Output,
        mut stop: Stop<'_>,
    ) -> Result<()> {
        let reporter = self.store.shared.reporter(self.catalog.keys.0, self.values.process_id());
        // A run without data checks the statement, and yields its format.
        let plan = self
            .run(portal.clone(), Some(CopyData::default()), output, true, stop.as_mut())
            .await?
            .plan;
        let (Some(format), Action::Write(write)) = (&plan.copy, &plan.trees.action) else {
            unreachable!("it is a COPY FROM")
        };
        progress.table = write.target.table.object.id;
        output.request_data(CopyHeader::of(format));
        let (mut data, mut earlier_records, mut has_more) = (Vec::new(), 0, true);
        while has_more {
            reporter.report(*progress);
            let wanted = batch_rows + usize::from(format.has_header() && earlier_records == 0);
            let mut finder = RecordFinder::new(format, earlier_records);
            let (mut records, mut end, mut has_ended) = (0, 0, false);
            while has_more && records < wanted && end < BATCH_BYTES && !has_ended {
                if let Some(next_end) = finder.next_end(&data) {
                    has_ended = format.is_end(&data[end..next_end]);
                    (records, end) = (records + 1, next_end);
                } else {
                    has_more = until(&mut stop, pin!(output.receive(&mut data))).await?;
                }
            }
            // The reader of the last batch decides about the bytes behind its records.
            let rest = data.split_off(if has_more && !has_ended { end } else { data.len() });
            let batch = CopyData {
                bytes: mem::replace(&mut data, rest).into(),
                earlier_records,
                target: plan.copy_target(),
                encoding: portal.encoding,
            };
            let bytes = batch.bytes.len();
            let outcome =
                self.run(portal.clone(), Some(batch), output, true, stop.as_mut()).await?;
            progress.rows += outcome.count as usize;
            progress.bytes += bytes;
            earlier_records += records;
            while has_more && has_ended {
                has_more = until(&mut stop, pin!(output.receive(&mut Vec::new()))).await?;
            }
        }
        Ok(())
    }
}
