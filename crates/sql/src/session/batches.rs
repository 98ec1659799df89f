//! Lone statements with several transactions: an online index build, and `COPY` in batches.

use std::{future::pending, mem, pin::pin, rc::Rc};

use palisade_sql_plan::{
    copy::{CopyData, LineFinder},
    plan::Action,
    syntax::ast::{self, BuildPhase, BuildStep, Ddl},
    system::Progress,
};
use palisade_sql_values::error::{Code, Field, Result};

use super::{
    answer::Output,
    block::until,
    state::{Completion, Session, Stop},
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
        let reporter = self.store.shared.reporter(self.catalog.keys.0, self.values.process_id);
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
        let reporter = self.store.shared.reporter(self.catalog.keys.0, self.values.process_id);
        // A run without data checks the statement, and yields its format.
        let plan = self
            .run(portal.clone(), Some(CopyData::default()), output, true, stop.as_mut())
            .await?
            .plan;
        let (Some((format, columns)), Action::Write(write)) = (&plan.copy, &plan.action) else {
            unreachable!("it is a COPY FROM")
        };
        progress.table = write.target.table.object.id;
        output.request_data(columns.len());
        let (mut data, mut earlier_lines, mut has_more) = (Vec::new(), 0, true);
        while has_more {
            reporter.report(*progress);
            let header_lines = usize::from(format.has_header && earlier_lines == 0);
            let (mut finder, mut lines, mut end) = (LineFinder::default(), 0, 0);
            while has_more && lines < header_lines + batch_rows && end < BATCH_BYTES {
                if finder.next_line(format, &data) {
                    (lines, end) = (lines + 1, finder.at);
                } else {
                    has_more = until(&mut stop, pin!(output.receive(&mut data))).await?;
                }
            }
            let rest = data.split_off(finder.at);
            let batch = CopyData {
                bytes: mem::replace(&mut data, rest).into(),
                earlier_lines,
                target: plan.copy_target(),
            };
            let rows =
                self.run(portal.clone(), Some(batch), output, true, stop.as_mut()).await?.count
                    as usize;
            (progress.rows, progress.bytes) = (progress.rows + rows, progress.bytes + finder.at);
            earlier_lines += lines;
            // The line `\.` has ended the rows.
            while has_more && header_lines + rows < lines {
                has_more = until(&mut stop, pin!(output.receive(&mut Vec::new()))).await?;
            }
        }
        Ok(())
    }
}
