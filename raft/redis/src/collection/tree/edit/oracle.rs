//! Edits as release 0.3.0 makes them: each page on the path is read, built again and written.
//! `crate::tests::in_place` compares the edits in place with these.

use super::*;

impl Tree {
    pub(super) fn edit_by_copying(
        &mut self,
        context: &mut Context<'_>,
        edit: Edit<'_>,
    ) -> Result<Report> {
        let (root, mut report) = (self.root.clone(), Report::default());
        if let Some(root) = self.edit_copy(context, &root, edit, true, &mut report)? {
            self.count = self.count.strict_add_signed(report.growth);
            self.replace_root(context, root, &report)?;
        }
        Ok(report)
    }

    fn edit_copy(
        &mut self,
        context: &mut Context<'_>,
        page: &Page,
        mut edit: Edit<'_>,
        is_last: bool,
        report: &mut Report,
    ) -> Result<Option<Page>> {
        let bytes_max = context.page_bytes_max();
        if page.is_leaf() {
            return edit_leaf(page.borrowed(), &edit, is_last, bytes_max, report);
        }
        if let Edit::DetachRanks(ranks) = &edit
            && let Some(page) = detach_links(page.borrowed(), ranks, report)?
        {
            return Ok(Some(page));
        }
        let may_merge = !matches!(edit, Edit::DetachRanks(_));
        let index = edit.narrow(page.borrowed())?;
        let old = self.child(context, page, index)?;
        let is_last = is_last && index + 1 == page.entry_count();
        let Some(new) = self.edit_copy(context, &old, edit, is_last, report)? else {
            return Ok(None);
        };
        if new.entry_count() == 0 || split(context, &new, report)?.is_some() {
            return self.rebalance(context, page, index, &new, report);
        }
        if may_merge
            && new.len() < old.len().min(bytes_max / 4)
            && let Some(page) = self.merge(context, page, index, &new)?
        {
            return Ok(Some(page));
        }
        let mut link = page.link(index)?;
        link.count = link.count.strict_add_signed(report.growth);
        context.put_page(&self.key_of(link.number), new.into_bytes())?;
        let page = page.spliced(index..index + 1, &[(page.entry(index)?.0, &link.encode())])?;
        Ok((report.growth != 0).then_some(page))
    }
}
